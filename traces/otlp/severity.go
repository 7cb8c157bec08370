package otlp

import (
	"strings"

	"go.opentelemetry.io/collector/pdata/plog"
)

// Severity returns the number for a level's name in OpenTelemetry, syslog or a common logging library, in any case.
// An unknown name is unspecified.
func Severity(name string) plog.SeverityNumber {
	// OpenTelemetry and PostgreSQL number the steps within a level (ERROR2), and slog adds an offset (ERROR+2).
	switch strings.TrimRight(strings.ToLower(strings.TrimSpace(name)), "+-0123456789") {
	case "trace", "trc", "trce", "finest", "silly", "vrb":
		return plog.SeverityNumberTrace
	case "debug", "dbg", "dbug", "verbose", "finer", "fine", "config":
		return plog.SeverityNumberDebug
	case "info", "inf", "information", "informational", "success":
		return plog.SeverityNumberInfo
	case "notice":
		return plog.SeverityNumberInfo2
	case "warn", "wrn", "warning":
		return plog.SeverityNumberWarn
	case "error", "err", "eror", "erro", "severe", "fail", "exception":
		return plog.SeverityNumberError
	case "fatal", "ftl", "crit", "critical", "alert", "emerg", "emergency", "panic", "dpanic":
		return plog.SeverityNumberFatal
	}
	return plog.SeverityNumberUnspecified
}
