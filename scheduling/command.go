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

	"nekoq/scheduling/internal/table"
)

// command runs a program. What it writes goes into the run's log line by line.
func (n *node) command(ctx context.Context, a *assignment, texts *rendered) table.Ending {
	failed := func(reason string) table.Ending {
		return table.Ending{Outcome: table.Failed, Status: -1, Reason: reason}
	}
	target := a.spec.Target.Command
	if !slices.Contains(n.cfg.Load().Commands, target.Program) {
		return failed(target.Program + " is not listed in scheduling.commands on this node")
	}

	program := exec.CommandContext(ctx, target.Program, texts.args...)
	program.Dir, program.Stdin = target.Dir, strings.NewReader(texts.stdin)
	program.Env = []string{"PATH=/usr/local/bin:/usr/bin:/bin", "NEKOQ_JOB=" + a.known.Area + "/" + a.known.Job, "NEKOQ_RUN=" + a.known.Run}
	program.Env = append(program.Env, "NEKOQ_FENCING_TOKEN="+strconv.FormatUint(a.run.Token, 10))
	program.Env = append(program.Env, a.run.Trace.Environ()...)
	for name, value := range texts.env {
		program.Env = append(program.Env, name+"="+value)
	}
	ownGroup(program)
	program.WaitDelay = 5 * time.Second
	secrets := redactorOf(a.spec, texts)
	out := &lineWriter{left: n.cfg.Load().MaxAnswer, write: func(text string) { n.write(a.key, a.run.Attempt, secrets.Text(text)) }}
	program.Stdout, program.Stderr = out, out

	err := program.Run()
	if errors.Is(err, exec.ErrWaitDelay) {
		err = nil // it has ended well, and something that it left behind holds its output
	}
	out.flush()
	end := table.Ending{Outcome: table.Succeeded, Output: secrets.Text(out.last)}
	if err != nil {
		end.Outcome, end.Status, end.Reason = table.Failed, -1, tail(err.Error())
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			end.Status = int64(exit.ExitCode())
		}
	}
	return end
}

// lineWriter hands text over in whole lines, or in pieces of 4 KiB, up to a bound.
type lineWriter struct {
	mu    sync.Mutex
	write func(text string)
	left  int64
	rest  []byte
	last  string // the end of all
}

const piece = 4 << 10

// lastBytes is more than a run keeps as its output, so that a secret is hidden before it is cut.
const lastBytes = 2 * table.MaxOutput

// truncatedNote ends the part of an output or a response that a log keeps.
const truncatedNote = "… output truncated (scheduling.max_answer_bytes)\n"

// Write implements io.Writer. It takes everything, so that the program goes on.
func (w *lineWriter) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.last = w.last + string(b[max(0, len(b)-lastBytes):])
	w.last = w.last[max(0, len(w.last)-lastBytes):]

	w.rest = append(w.rest, b...)
	end := strings.LastIndexByte(string(w.rest), '\n') + 1
	if end == 0 && len(w.rest) >= piece {
		end = len(w.rest)
		for back := 1; back < utf8.UTFMax && !utf8.Valid(w.rest[end-back:end]); back++ {
			if utf8.RuneStart(w.rest[end-back]) {
				end -= back
				break
			}
		}
	}
	w.hand(end)
	return len(b), nil
}

func (w *lineWriter) flush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hand(len(w.rest))
}

func (w *lineWriter) hand(end int) {
	if end == 0 {
		return
	}
	if text := w.rest[:min(int64(end), w.left)]; len(text) > 0 {
		w.left -= int64(len(text))
		w.write(strings.ToValidUTF8(string(text), "�"))
		if w.left == 0 {
			w.write(truncatedNote)
		}
	}
	w.rest = append(w.rest[:0], w.rest[end:]...)
}
