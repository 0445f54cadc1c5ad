// The schema registry client of franz-go. The testkit's registry_clients.py describes the requests.
package main

import (
	"encoding/json"
	"net/http"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/sr"
)

type request struct {
	Command string
	URLs    []string
	record
	flags
}

func main() {
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for input.More() {
		var one request
		check(input.Decode(&one))
		check(output.Encode(handle(one)))
	}
}

func handle(one request) (reply map[string]any) {
	defer func() {
		if err, ok := recover().(error); ok {
			reply = map[string]any{"error": err.Error()}
		}
	}()
	patient := sr.HTTPClient(&http.Client{Timeout: time.Minute})
	client := must(sr.NewClient(sr.URLs(one.URLs...), patient))
	switch one.Command {
	case "write":
		return map[string]any{"result": write(client, one.record)}
	case "read":
		return map[string]any{"result": read(client, one.Data)}
	}
	return map[string]any{"result": rpk(client, one.Command, one.flags)}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
