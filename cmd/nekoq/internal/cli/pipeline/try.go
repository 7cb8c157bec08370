package pipeline

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/internal/filevalue"
	"nekoq/internal/textfile"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connect"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/pipelinefile"
	"nekoq/pipelines/steps"
	"nekoq/services/errs"
	"nekoq/services/outgoing"
	"nekoq/warehouse/config/bind"
	"nekoq/warehouse/config/format"
)

// maxLineBytes limits an input line. It exceeds the record limit to allow for an event's attributes and
// for data in base64.
const maxLineBytes = 2 * api.MaxRecordBytes

func (a *app) try() *cobra.Command {
	cmd := &cobra.Command{
		Use: "try -f FILE [NAME]", Short: "Run the steps of a pipeline on sample events, without a server", Args: cobra.MaximumNArgs(1),
		Long: `Run the steps of a pipeline on the lines of standard input, without a server, a source or a sink. A line
is a CloudEvent in JSON, or any other JSON value as the data of an event. NAME selects one of several
pipelines in the file.

Each result is printed as a CloudEvent on one line; -o json wraps it with its input line and its topic.
Bad records and routes are reported on standard error. The exit code is 1 if a record is bad.`,
		Example: `  nekoq pipeline try -f orders.yaml < events.jsonl
  echo '{"amount": 120}' | nekoq pipeline try -f orders.yaml --plugin mask=./mask.py`,
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	var plugins syntax.Plugins
	files := cmd.Flags().StringArrayP("file", "f", nil, "pipeline `FILE` in YAML or JSON; it needs only steps")
	cmd.Flags().Var(&plugins, "plugin", "program of a plug-in step (repeatable)")
	_ = cmd.MarkFlagRequired("file")
	_ = cmd.MarkFlagFilename("file", "yaml", "yml", "json")

	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		a.Offline = true
		def, err := a.readSteps(*files, args)
		if err != nil {
			return err
		}
		if err := checkPlugins(def.Steps, plugins); err != nil {
			return def.Locate(err)
		}

		options := connect.Options{Plugins: plugins, Logger: slog.New(slog.NewTextHandler(a.Stderr, nil))}
		chain, err := connect.OpenSteps(cmd.Context(), options, api.Task{Pipeline: def.Name, Spec: def.Spec})
		if err != nil {
			return err
		}
		defer func() {
			closeErr := chain.Close()
			err = cmp.Or(err, closeErr)
		}()

		t := trial{State: a.State, chain: chain, topic: def.Sink.Topic, out: bufio.NewWriter(a.Stdout)}
		return t.run(cmd.Context())
	}
	return cmd
}

// onlyForSteps spares the user the secrets of the source and the sink, which a trial does not open.
func onlyForSteps(filter bind.Filter) bind.Filter {
	return func(v bind.Value) (*format.Node, error) {
		switch {
		case strings.HasPrefix(v.Path, "steps["):
			return filter(v)
		case v.Tag.Get("secret") != "" && bind.IsReference(v.Node):
			return &format.Node{Kind: format.Scalar, Line: v.Line, Text: outgoing.Hidden}, nil
		}
		return v.Node, nil
	}
}

// readSteps returns the only pipeline of a file, or the one that args names.
func (a *app) readSteps(files, args []string) (*pipelinefile.Definition, error) {
	if len(files) > 1 || files[0] == "-" {
		return nil, errs.Invalid("--file", strings.Join(files, ", "), "one file; standard input is for the events")
	}
	b, err := a.ReadFile("--file", files[0])
	if err != nil {
		return nil, err
	}
	values := &filevalue.Reader{Getenv: a.Variable}
	defs, err := pipelinefile.ParseSteps(files[0], b, onlyForSteps(values.Filter))
	if err != nil {
		return nil, values.HideError(err)
	}
	a.Warn(values.Warnings())

	var names []string
	for i := range defs {
		if (len(args) == 0 && len(defs) == 1) || (len(args) == 1 && defs[i].Name == args[0]) {
			return &defs[i], nil
		}
		names = append(names, defs[i].Name)
	}
	return nil, errs.Invalid("NAME", strings.Join(args, ""), "the name of a pipeline in "+files[0]+": "+strings.Join(names, ", "))
}

// checkPlugins rejects the plug-in steps that cannot run here.
func checkPlugins(all []api.Step, programs map[string]string) error {
	for i := range all {
		p, field := all[i].Plugin, fmt.Sprintf("steps[%d].plugin", i)
		if p == nil {
			continue
		}
		if programs[p.Name] == "" {
			return errs.New(errs.InvalidArgument, "give its program with --plugin %s=PATH", p.Name).With(errs.Detail{Field: field})
		}
		for key, c := range p.Secrets {
			if c.Secret != "" {
				return errs.New(errs.InvalidArgument, "a secret cannot be read without a server; give a plain value to try it").
					With(errs.Detail{Field: field + ".secrets." + key})
			}
		}
	}
	return nil
}

// trial runs a pipeline's steps on the lines of standard input, and counts the results.
type trial struct {
	*invocation.State
	chain  *steps.Chain
	topic  string // the sink's topic
	out    *bufio.Writer
	counts api.Counts
}

func (t *trial) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	// A read of standard input cannot be interrupted, so it has a goroutine of its own.
	lines := make(chan line, 8)
	var readErr error
	go func() {
		defer close(lines)
		readErr = readLines(ctx, t.Stdin, lines)
	}()

	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case l, more := <-lines:
			if !more {
				return t.finish(readErr)
			}
			err := t.process(ctx, l)
			if err != nil || len(lines) == 0 {
				flushErr := t.out.Flush() // the results before a failure are printed too
				err = cmp.Or(err, flushErr)
			}
			if err != nil {
				return err
			}
		}
	}
}

func (t *trial) finish(readErr error) error {
	flushErr := t.out.Flush()
	if err := cmp.Or(readErr, flushErr); err != nil {
		return err
	}
	t.Progressf("%d read, %d written, %d filtered, %d bad", t.counts.Read, t.counts.Written, t.counts.Filtered, t.counts.Errors)
	if t.counts.Errors > 0 {
		return errFindings
	}
	return nil
}

func (t *trial) process(ctx context.Context, l line) error {
	t.counts.Read++
	if l.tooLong {
		t.reportBad(l.number, fmt.Errorf("the line is longer than the limit of %d bytes", maxLineBytes))
		return nil
	}
	record, err := steps.Sample(l.number-1, l.text)
	if err != nil {
		t.reportBad(l.number, err)
		return nil
	}

	results, _, filtered, err := t.chain.Run(ctx, []connector.Record{record})
	if err != nil {
		return fmt.Errorf("line %d: %w", l.number, err)
	}
	t.counts.Filtered += uint64(filtered)

	for i := range results {
		if r := &results[i]; r.Err != nil {
			t.reportBad(l.number, r.Err)
		} else if err := t.print(l.number, r); err != nil {
			return err
		}
	}
	return nil
}

func (t *trial) print(number int, r *connector.Record) error {
	t.counts.Written++
	event := json.RawMessage(r.JSON())
	if t.Output == "json" {
		return t.WriteJSONLine(t.out, struct {
			Line  int             `json:"line"`
			Topic string          `json:"topic,omitempty"`
			Event json.RawMessage `json:"event"`
		}{number, cmp.Or(r.Topic, t.topic), event})
	}

	if r.Topic != "" {
		_ = t.out.Flush() // the next write reports any error
		t.Notef("line %d: routed to topic %s", number, r.Topic)
	}
	return t.WriteJSONLine(t.out, event)
}

func (t *trial) reportBad(number int, err error) {
	t.counts.Errors++
	message := invocation.ErrorMessage(err)

	_ = t.out.Flush() // keeps stdout and stderr in order on a terminal
	if t.Output == "json" {
		_ = t.WriteJSONLine(t.Stderr, map[string]any{"line": number, "error": message})
		return
	}
	t.Notef("line %d: %s", number, output.Neutralize(message))
}

// line is a line of input that is not blank.
type line struct {
	number  int
	text    []byte
	tooLong bool
}

// readLines sends the lines of r, which is UTF-8, or UTF-16 with a byte order mark.
func readLines(ctx context.Context, r io.Reader, lines chan<- line) error {
	in := bufio.NewReaderSize(textfile.NewReader(r), 64<<10)
	for l := (line{number: 1}); ; {
		part, err := in.ReadSlice('\n')
		if l.tooLong = l.tooLong || len(l.text)+len(part) > maxLineBytes; !l.tooLong {
			l.text = append(l.text, part...)
		}
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			continue
		case err != nil && !errors.Is(err, io.EOF):
			return fmt.Errorf("cannot read standard input: %w", err)
		}

		if l.text = bytes.TrimSpace(l.text); len(l.text) > 0 || l.tooLong {
			select {
			case lines <- l:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		if err != nil {
			return nil
		}
		l = line{number: l.number + 1}
	}
}
