import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Base64;
import java.util.stream.Stream;

import org.apache.kafka.common.utils.internals.Exit;

/**
 * Runs Kafka's command line tools one after another, since a JVM for each would take seconds.
 *
 * A line of standard input has a tool's class and its arguments, each in Base64, with commas
 * between. The answering line has the exit status, and in Base64 what the tool printed.
 */
public class Tools {
    /** Thrown where a tool exits. Some catch it and exit again: the first status counts. */
    private static final class Exited extends RuntimeException {}

    private static Integer status;

    public static void main(String[] none) throws Exception {
        PrintStream answers = System.out;
        Exit.Procedure exit = (code, message) -> {
            if (message != null) System.err.println(message);
            if (status == null) status = code;
            PrintStream nowhere = new PrintStream(OutputStream.nullOutputStream());
            System.setOut(nowhere);
            System.setErr(nowhere);
            throw new Exited();
        };
        Exit.setExitProcedure(exit);
        Exit.setHaltProcedure(exit);
        BufferedReader calls = new BufferedReader(new InputStreamReader(System.in));
        for (String line = calls.readLine(); line != null; line = calls.readLine()) {
            String[] call = Stream.of(line.split(",", -1))
                .map(one -> new String(Base64.getDecoder().decode(one), StandardCharsets.UTF_8))
                .toArray(String[]::new);
            ByteArrayOutputStream printed = new ByteArrayOutputStream();
            PrintStream out = new PrintStream(printed, true, StandardCharsets.UTF_8);
            System.setOut(out);
            System.setErr(out);
            status = null;
            run(call[0], Arrays.copyOfRange(call, 1, call.length));
            out.flush();
            answers.println(status + " " + Base64.getEncoder().encodeToString(printed.toByteArray()));
            answers.flush();
        }
    }

    private static void run(String tool, String[] arguments) throws Exception {
        try {
            Class.forName(tool).getMethod("main", String[].class).invoke(null, (Object) arguments);
            if (status == null) status = 0;
        } catch (InvocationTargetException error) {
            if (status != null) return;
            error.getCause().printStackTrace();
            status = 1;
        }
    }
}
