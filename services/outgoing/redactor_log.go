package outgoing

import (
	"context"
	"log/slog"
)

// Logger returns a logger that redacts messages and attributes.
func (r *Redactor) Logger(logger *slog.Logger) *slog.Logger {
	return slog.New(redactingHandler{logger.Handler(), r})
}

type redactingHandler struct {
	slog.Handler
	redactor *Redactor
}

func (h redactingHandler) Handle(ctx context.Context, record slog.Record) error {
	clean := slog.NewRecord(record.Time, record.Level, h.redactor.Text(record.Message), record.PC)
	for attr := range record.Attrs {
		clean.AddAttrs(h.redact(attr))
	}
	return h.Handler.Handle(ctx, clean)
}

func (h redactingHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	clean := make([]slog.Attr, len(attrs))
	for i, attr := range attrs {
		clean[i] = h.redact(attr)
	}
	return redactingHandler{h.Handler.WithAttrs(clean), h.redactor}
}

func (h redactingHandler) WithGroup(name string) slog.Handler {
	return redactingHandler{h.Handler.WithGroup(name), h.redactor}
}

// redact converts an attribute that contains a secret to a redacted string. Other attributes keep their type.
func (h redactingHandler) redact(attr slog.Attr) slog.Attr {
	text := attr.Value.Resolve().String()
	if clean := h.redactor.Text(text); clean != text {
		return slog.String(attr.Key, clean)
	}
	return attr
}
