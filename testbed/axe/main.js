// Prints the source of axe-core (MPL-2.0), which the tests of the dashboard run in the browser.
process.stdout.write(require("axe-core").source);
