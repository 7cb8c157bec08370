package trace

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/services/operation"
	"nekoq/traces/api"
)

const (
	barWidth = 30
	// maxIndent is the depth beyond which spans are not indented further.
	maxIndent = 16
)

func (a *app) show() *cobra.Command {
	cmd := &cobra.Command{
		Use: "show ID", Aliases: []string{"get"}, Short: "Show a trace as a waterfall", Args: cobra.ExactArgs(1),
		Long: `Show the spans of a trace, each below its parent. With -o json, they have their attributes, events and links.
"nekoq logs --trace ID" prints the logs of the trace.`,
		Example: "  nekoq trace show 4bf92f3577b34da6a3ce929d0e0e4736", ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
		trace, err := c.Traces().Get(ctx, args[0])
		a.warnIfIncomplete(trace.Coverage, false /* incomplete */)
		if trace.Truncated {
			a.Notef("the trace is too large; showing %s", output.Count(len(trace.Spans), "span"))
		}
		return a.PrintResponse(err, trace, func(t *output.Table) { showWaterfall(t, &trace) })
	})
	return cmd
}

func showWaterfall(t *output.Table, trace *api.Trace) {
	start, total := extent(trace.Spans)
	t.Text(fmt.Sprintf("trace %s: %s in %s, started %s\n\n",
		printable(trace.TraceID), output.Count(len(trace.Spans), "span"), formatDuration(operation.Duration(total)), start.UTC().
			Format(timeLayout)))

	t.Row("SPAN", "SERVICE", "START", "DURATION", "TIMELINE", "STATUS")
	for _, r := range arrange(trace.Spans) {
		name := strings.Repeat("  ", min(r.depth, maxIndent)) + output.Printable([]byte(r.Name), output.MaxValueWidth)
		if r.depth == 0 && r.ParentID != "" {
			name += " (parent missing)"
		}
		offset := r.Start.Sub(start)
		t.Row(name, output.Printable([]byte(r.Service), output.MaxValueWidth),
			formatDuration(operation.Duration(offset)), formatDuration(r.Duration),
			bar(offset, time.Duration(r.Duration), total), status(r.Span))
	}
}

// extent returns the earliest start of the spans, and the time from there to their latest end.
func extent(spans []api.Span) (start time.Time, total time.Duration) {
	var end time.Time
	for i := range spans {
		s := &spans[i]
		if i == 0 || s.Start.Before(start) {
			start = s.Start
		}
		if e := s.Start.Add(time.Duration(s.Duration)); e.After(end) {
			end = e
		}
	}
	return start, end.Sub(start)
}

// bar draws where a span lies within its trace. It is never empty.
func bar(offset, duration, total time.Duration) string {
	scale := barWidth / float64(max(total, 1))
	from := min(int(float64(offset)*scale), barWidth-1)
	width := min(max(int(float64(duration)*scale+0.5), 1), barWidth-from)
	return "|" + strings.Repeat(" ", from) + strings.Repeat("=", width) + strings.Repeat(" ", barWidth-from-width) + "|"
}

func status(s *api.Span) string {
	switch {
	case !s.Error:
		return "ok"
	case s.Message == "":
		return "error"
	}
	return "error: " + output.Printable([]byte(s.Message), 2*output.MaxValueWidth)
}

// row is a span with its depth in the tree.
type row struct {
	*api.Span
	depth int
}

// arrange lists each span once, below its parent. Senders choose the IDs, so a parent may be
// absent, and parents may form a cycle; such spans become roots.
func arrange(spans []api.Span) []row {
	known := make(map[string]bool, len(spans))
	children := map[string][]int{}
	for i := range spans {
		known[spans[i].SpanID] = true
		children[spans[i].ParentID] = append(children[spans[i].ParentID], i)
	}

	rows := make([]row, 0, len(spans))
	listed := make([]bool, len(spans))
	var add func(i, depth int)
	add = func(i, depth int) {
		if listed[i] {
			return
		}
		listed[i] = true
		rows = append(rows, row{&spans[i], depth})

		childIndexes := children[spans[i].SpanID]
		delete(children, spans[i].SpanID)
		for _, child := range childIndexes {
			add(child, depth+1)
		}
	}

	for i := range spans {
		if !known[spans[i].ParentID] {
			add(i, 0)
		}
	}
	for i := range spans {
		add(i, 0) // the remaining spans are in or below a cycle
	}
	return rows
}
