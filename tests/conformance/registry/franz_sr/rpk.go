package main

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/sr"
)

type flags struct {
	Subject            string
	Schema             sr.Schema
	ID, Version        int
	Deleted, Permanent bool
	Level              sr.CompatibilityLevel
	Mode               sr.Mode
}

// rpk makes the call of the client library that a command of `rpk registry` makes.
func rpk(client *sr.Client, command string, f flags) any {
	ctx := context.Background()
	if f.Deleted {
		ctx = sr.WithParams(ctx, sr.ShowDeleted)
	}
	switch command {
	case "subject list":
		return must(client.Subjects(ctx))
	case "subject delete":
		return must(client.DeleteSubject(ctx, f.Subject, sr.DeleteHow(f.Permanent)))
	case "schema create":
		return must(client.CreateSchema(ctx, f.Subject, f.Schema))
	case "schema create --id":
		return must(client.CreateSchemaWithIDAndVersion(ctx, f.Subject, f.Schema, f.ID, f.Version))
	case "schema list":
		return must(client.Schemas(ctx, f.Subject))
	case "schema get --schema-version":
		return must(client.SchemaByVersion(ctx, f.Subject, f.Version))
	case "schema get --id":
		return must(client.SchemaUsagesByID(ctx, f.ID))
	case "schema get --schema":
		return must(client.LookupSchema(ctx, f.Subject, f.Schema))
	case "schema references":
		return must(client.SchemaReferences(ctx, f.Subject, f.Version))
	case "schema check-compatibility":
		return must(client.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), f.Subject, f.Version, f.Schema))
	case "schema delete":
		return must(f.Version, client.DeleteSchema(ctx, f.Subject, f.Version, sr.DeleteHow(f.Permanent)))
	case "compatibility-level get":
		return level(client.Compatibility(ctx, f.Subject))
	case "compatibility-level set":
		return level(client.SetCompatibility(ctx, sr.SetCompatibility{Level: f.Level}, f.Subject))
	case "mode get":
		return mode(client.Mode(sr.WithParams(ctx, sr.DefaultToGlobal), f.Subject))
	case "mode set":
		return mode(client.SetMode(ctx, f.Mode, f.Subject))
	case "mode reset":
		return mode(client.ResetMode(ctx, f.Subject))
	case "context list":
		return must(client.Contexts(ctx))
	}
	panic(fmt.Errorf("unknown command %q", command))
}

func level(results []sr.CompatibilityResult) sr.CompatibilityLevel {
	return must(results[0].Level, results[0].Err)
}

func mode(results []sr.ModeResult) sr.Mode {
	return must(results[0].Mode, results[0].Err)
}
