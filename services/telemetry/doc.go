// Package telemetry sets up a process's logging, metrics and tracing: slog in text or JSON with a level
// that can change at run time, a Prometheus registry, and OpenTelemetry tracing that costs nothing while
// it is disabled.
//
// Everything is safe for concurrent use after New. The package does not depend on the services, and most
// of them only take a *slog.Logger and a prometheus.Registerer instead of importing it.
package telemetry
