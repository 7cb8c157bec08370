package relay

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"time"
	"unicode/utf8"

	"go.opentelemetry.io/collector/pdata/plog"

	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/traces/api"
)

const (
	maxBatchBytes = 256 << 10
	maxBatchLines = 4096
	maxLineBytes  = 32 << 10 // a longer line becomes several records
)

// Output is the stored output of an app.
type Output interface {
	// ReadSince returns text from a position, or from the oldest that is kept, and where the text begins.
	ReadSince(position int64, maxBytes int) (text []byte, start int64, err error)
	// Stored signals new output.
	Stored() <-chan struct{}
}

// ShipLogs sends the output as log records until Close. It saves its position in a file after each batch,
// so a crash of the agent repeats at most one batch.
func (a *App) ShipLogs(output Output, positionFile string) {
	if !a.relay.ShipLogs {
		return
	}
	s := &shipper{App: a, output: output, file: positionFile}
	if text, err := os.ReadFile(positionFile); err == nil {
		s.position, _ = strconv.ParseInt(string(text), 10, 64) // if it is damaged, all output is sent again
	}
	a.workers.Go(s.run)
}

type shipper struct {
	*App
	output   Output
	file     string
	position int64
	partial  int // length of the unfinished line at position, at the last read
}

func (s *shipper) run() {
	for failures := 0; ; {
		more, err := s.ship()
		pause := s.relay.batch
		switch {
		case err != nil:
			if failures++; failures == 1 && err != errOff {
				s.logger.Debug("cannot send the app's output; retrying", "error", err)
			}
			pause = s.relay.backoff(failures, err)
		case more:
			failures, pause = 0, 0
		case s.partial > 0:
			failures, pause = 0, 2*s.relay.batch
		default:
			failures = 0
			wake.Wait(s.ctx, s.output.Stored())
		}
		if !sleep.For(s.ctx, pause) {
			return
		}
	}
}

// ship sends one batch, and reports whether the next one is ready.
func (s *shipper) ship() (more bool, err error) {
	if err := s.relay.shippers.Acquire(s.ctx, 1); err != nil {
		return false, err
	}
	defer s.relay.shippers.Release(1)

	text, start, err := s.output.ReadSince(s.position, maxBatchBytes)
	if err != nil || len(text) == 0 {
		s.partial = 0
		return false, err
	}

	logs := plog.NewLogs()
	resource := logs.ResourceLogs().AppendEmpty()
	s.describe(resource.Resource())
	scope := resource.ScopeLogs().AppendEmpty()
	scope.Scope().SetName("nekoq/output")
	records, now := scope.LogRecords(), time.Now()
	if lost := start - s.position; lost > 0 {
		fillRecord(records.AppendEmpty(), fmt.Sprintf("WARN nekoq: %d bytes of output were deleted before they could be sent", lost), now)
	}

	rest := appendLines(records, text, len(text) == s.partial, now)
	if records.Len() > 0 {
		encoded, _ := new(plog.ProtoMarshaler).MarshalLogs(logs) // it cannot fail
		if _, err := s.export(s.ctx, api.ExportRequest{Logs: encoded}); isPermanent(err) {
			s.logger.Warn("the cluster has rejected a part of the app's output; skipping it", "error", err)
		} else if err != nil {
			return false, err
		}
	}

	s.advance(start + int64(len(text)-len(rest)))
	more, s.partial = len(text) == maxBatchBytes || records.Len() >= maxBatchLines, 0
	if !more {
		s.partial = len(rest)
	}
	return more, nil
}

// appendLines adds a record for each line that is not blank, and returns the text that it has left.
// It leaves a last line without a line break, unless the app has stopped writing it.
func appendLines(records plog.LogRecordSlice, text []byte, stalled bool, now time.Time) (rest []byte) {
	for len(text) > 0 && records.Len() < maxBatchLines {
		end := bytes.IndexByte(text[:min(len(text), maxLineBytes)], '\n') + 1
		switch {
		case end > 0:
		case len(text) > maxLineBytes:
			for end = maxLineBytes; end > maxLineBytes-utf8.UTFMax && !utf8.RuneStart(text[end]); {
				end--
			}
		case stalled:
			end = len(text)
		default:
			return text
		}

		if line := bytes.TrimRight(text[:end], " \t\r\n"); len(line) > 0 {
			// The lines of a batch differ by a nanosecond, so that sorting by time keeps their order.
			fillRecord(records.AppendEmpty(), validText(string(line)), now.Add(time.Duration(records.Len())))
		}
		text = text[end:]
	}
	return text
}

// advance saves the position. It is not synced: after a power failure some output is sent again.
func (s *shipper) advance(position int64) {
	if position == s.position {
		return
	}
	s.position = position

	err := os.WriteFile(s.file+".new", strconv.AppendInt(nil, position, 10), 0o600)
	if err == nil {
		err = os.Rename(s.file+".new", s.file)
	}
	if err != nil {
		s.logger.Debug("cannot save the position in the app's output", "error", err)
	}
}
