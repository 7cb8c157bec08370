package scheduling

import (
	"context"
	"errors"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"nekoq/internal/proctree"
	"nekoq/scheduling/internal/table"
)

// runCommand executes the program of a command target, and copies its output to the run's log line by line.
func (n *executor) runCommand(ctx context.Context, a *assignment, texts *rendered) table.AttemptResult {
	target := a.spec.Target.Command
	if !slices.Contains(n.cfg.Load().Commands, target.Program) {
		return table.AttemptResult{Outcome: table.Failed, Status: -1, Reason: target.Program + " is not listed in scheduling.commands on this node"}
	}

	cmd := exec.CommandContext(ctx, target.Program, texts.args...)
	cmd.Dir, cmd.Stdin = target.Dir, strings.NewReader(texts.stdin)
	cmd.Env = []string{"PATH=/usr/local/bin:/usr/bin:/bin", "NEKOQ_JOB=" + a.vars.Area + "/" + a.vars.Job, "NEKOQ_RUN=" + a.vars.Run}
	cmd.Env = append(cmd.Env, "NEKOQ_FENCING_TOKEN="+strconv.FormatUint(a.run.Token, 10))
	cmd.Env = append(cmd.Env, a.run.Trace.Environ()...)
	for name, value := range texts.env {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	cmd.WaitDelay = 5 * time.Second
	secrets := redactorOf(a.spec, texts)
	out := &lineWriter{bytesLeft: n.cfg.Load().MaxAnswer, write: func(text string) { n.appendLog(a.key, a.run.Attempt, secrets.Text(text)) }}
	cmd.Stdout, cmd.Stderr = out, out

	err := proctree.Run(cmd, 0)
	if errors.Is(err, exec.ErrWaitDelay) {
		err = nil // the program succeeded, but a child process still holds its output pipe
	}
	out.flush()
	end := table.AttemptResult{Outcome: table.Succeeded, Output: secrets.Text(out.last)}
	if err != nil {
		end.Outcome, end.Status, end.Reason = table.Failed, -1, fitReason(err.Error())
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			end.Status = int64(exit.ExitCode())
		}
	}
	return end
}

// lineWriter passes its input to write in whole lines, or as a partial line once 4 KiB are pending. It
// discards the input after bytesLeft is used up.
type lineWriter struct {
	mu        sync.Mutex
	write     func(text string)
	bytesLeft int64
	pending   []byte
	last      string // the final lastBytes of the input, even if discarded
}

const maxPartialLineBytes = 4 << 10

// lastBytes exceeds the output that a run stores, so that secrets are redacted before the output is truncated.
const lastBytes = 2 * table.MaxOutput

// truncatedNote is appended to a run's log where an output or a response was truncated.
const truncatedNote = "… output truncated (scheduling.max_answer_bytes)\n"

// Write implements io.Writer. It never fails, so the program keeps running after the limit is reached.
func (w *lineWriter) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.last += string(b[max(0, len(b)-lastBytes):])
	w.last = w.last[max(0, len(w.last)-lastBytes):]

	w.pending = append(w.pending, b...)
	end := strings.LastIndexByte(string(w.pending), '\n') + 1
	if end == 0 && len(w.pending) >= maxPartialLineBytes {
		end = len(w.pending)
		for back := 1; back < utf8.UTFMax && !utf8.Valid(w.pending[end-back:end]); back++ {
			if utf8.RuneStart(w.pending[end-back]) {
				end -= back
				break
			}
		}
	}
	w.emit(end)
	return len(b), nil
}

func (w *lineWriter) flush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.emit(len(w.pending))
}

func (w *lineWriter) emit(end int) {
	if end == 0 {
		return
	}
	if text := w.pending[:min(int64(end), w.bytesLeft)]; len(text) > 0 {
		w.bytesLeft -= int64(len(text))
		w.write(strings.ToValidUTF8(string(text), "�"))
		if w.bytesLeft == 0 {
			w.write(truncatedNote)
		}
	}
	w.pending = append(w.pending[:0], w.pending[end:]...)
}
