package telemetry

import (
	"io"
	"log/slog"
	"strings"
	"sync"
	"time"
)

// newHandler returns a slog handler in the configured format. A nil replace enables slog's faster path;
// the access log uses that, because its attributes are fixed and need no redaction.
func newHandler(w io.Writer, cfg Config, level slog.Leveler, replace func([]string, slog.Attr) slog.Attr) slog.Handler {
	opts := &slog.HandlerOptions{AddSource: cfg.LogSource, Level: level, ReplaceAttr: replace}
	if cfg.LogFormat == FormatJSON {
		return slog.NewJSONHandler(w, opts)
	}
	return slog.NewTextHandler(w, opts)
}

// Redacted replaces a secret in the log.
const Redacted = "[redacted]"

// redact hides the value of an attribute whose name marks it as a secret. Numbers, booleans and times stay.
func redact(_ []string, a slog.Attr) slog.Attr {
	if kind := a.Value.Kind(); (kind == slog.KindString || kind == slog.KindAny) && IsSecretName(a.Key) {
		a.Value = slog.StringValue(Redacted)
	}
	return a
}

// IsSecretName reports whether a setting or log attribute with this name must be hidden: passwords,
// secrets, private keys and tokens that grant access. Fencing tokens and page tokens are not secret.
func IsSecretName(name string) bool {
	if i := strings.LastIndexByte(name, '.'); i >= 0 {
		name = name[i+1:]
	}
	switch name {
	case "password", "secret", "token", "authorization", "cookie", "private_key", "api_key", "passphrase":
		return true
	case "fencing_token", "page_token", "next_page_token":
		return false
	}
	return strings.HasSuffix(name, "_password") || strings.HasSuffix(name, "_secret") || strings.HasSuffix(name, "_token")
}

// lineBufferSize is the capacity of a LineBuffer in bytes.
const lineBufferSize = 32 << 10

// LineBuffer batches lines into fewer writes. It flushes when it is full or when its oldest line has
// waited for the configured delay. No timer runs while it is empty. After Close it is unbuffered.
type LineBuffer struct {
	mu     sync.Mutex
	w      io.Writer
	delay  time.Duration
	buf    []byte
	timer  *time.Timer
	closed bool
}

// NewLineBuffer returns a buffer that writes each line to w within delay.
func NewLineBuffer(w io.Writer, delay time.Duration) *LineBuffer {
	return &LineBuffer{w: w, delay: delay, buf: make([]byte, 0, 4<<10)}
}

// Write buffers p, which must consist of whole lines.
func (b *LineBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return b.w.Write(p)
	}

	if len(b.buf)+len(p) > lineBufferSize {
		if err := b.flush(); err != nil {
			return 0, err
		}
	}

	if len(b.buf) == 0 {
		if b.timer == nil {
			b.timer = time.AfterFunc(b.delay, func() { _ = b.Flush() })
		} else {
			b.timer.Reset(b.delay)
		}
	}
	b.buf = append(b.buf, p...)
	return len(p), nil
}

// Flush writes the buffered lines.
func (b *LineBuffer) Flush() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.flush()
}

func (b *LineBuffer) flush() error {
	if b.timer != nil {
		b.timer.Stop()
	}
	if len(b.buf) == 0 {
		return nil
	}
	_, err := b.w.Write(b.buf)
	b.buf = b.buf[:0]
	return err
}

// Close flushes the buffer. Later lines are written immediately.
func (b *LineBuffer) Close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	return b.flush()
}
