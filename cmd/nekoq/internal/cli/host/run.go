package host

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/hosts/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/warehouse/config/format"
)

const resultsHelp = `Results are printed as they arrive: each host's standard output and standard error go to the same stream
here, with the host's name before each line. With -o json, each result is one line. The exit code is 0
only if a host matches and every selected one is ok. An interrupt stops only the waiting; see "nekoq host cancel".`

// dispatchFlags are the flags that run and call share.
type dispatchFlags struct {
	cmd       *cobra.Command
	request   api.DispatchRequest
	maxFailed int
	noWait    bool
}

// requestFlags cannot be combined with --retry, which reuses their values from the earlier command.
var requestFlags = []string{"all", "hosts", "label", "area", "deep", "timeout", "expire", "batch", "max-failed", "key"}

func (a *app) addDispatchFlags(cmd *cobra.Command) *dispatchFlags {
	d := &dispatchFlags{cmd: cmd}
	req, f := &d.request, cmd.Flags()
	req.Timeout = operation.Duration(api.DefaultTimeout)

	f.BoolVar(&req.All, "all", false, "select all hosts")
	f.StringSliceVar(&req.Hosts, "hosts", nil, "select the hosts with these comma-separated `NAMES`")
	f.VarP((*syntax.Labels)(&req.Labels), "label", "l", "select the hosts with this label (repeatable)")
	f.StringVar(&req.Area, "area", "", "select only hosts in this area or below it")
	f.BoolVar(&req.Deep, "deep", false, "also run on the hosts of attached clusters")

	// This shadows the connection flag --timeout, which users would mistake for the command's time limit.
	syntax.DurationFlag(f, &req.Timeout, "timeout", "time limit on each host, up to 24h")
	syntax.DurationFlag(f, &req.Expire, "expire", "how long to wait for offline hosts, up to 72h; by default they fail at once")
	f.StringVar(&req.Batch, "batch", "", "run on this many hosts at a time, such as 3 or 10%; by default on all at once")
	f.IntVar(&d.maxFailed, "max-failed", 0, "with --batch, skip the remaining hosts when more than this many have failed; by default all run")
	f.StringVar(&req.Key, "key", "", "deduplication key: if your command with this key exists, show it and run nothing")
	f.BoolVar(&d.noWait, "no-wait", false, "print the ID of the command and do not wait for results")

	_ = cmd.RegisterFlagCompletionFunc("hosts", func(cmd *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
		return a.Complete(hostNames)(cmd, nil, prefix)
	})
	return d
}

// check completes and validates the request. It rejects empty values, which the server could not
// distinguish from omitted fields.
func (d *dispatchFlags) check() error {
	req, changed := &d.request, d.cmd.Flags().Changed
	req.MaxFailed = syntax.IfChanged(d.cmd.Flags(), "max-failed", &d.maxFailed)

	// An empty value is usually an unset shell variable, and must not widen the selection.
	for _, name := range []string{"hosts", "area", "batch"} {
		if value := d.cmd.Flag(name).Value.String(); changed(name) && (value == "" || value == "[]") {
			return errs.Invalid("--"+name, "", "a value, or no such flag; --all selects all hosts")
		}
	}
	switch {
	case !req.All && len(req.Hosts)+len(req.Labels) == 0:
		return errs.New(errs.InvalidArgument, "no host selected: specify --hosts, --label or --all")
	case req.Timeout <= 0:
		return errs.Invalid("--timeout", req.Timeout, "a duration from 1s to 24h")
	case req.MaxFailed != nil && req.Batch == "":
		return errs.New(errs.InvalidArgument, "--max-failed needs --batch")
	}
	return d.checkEncoding()
}

// checkEncoding rejects an argument or flag that is not valid UTF-8, which JSON cannot carry.
func (d *dispatchFlags) checkEncoding() error {
	texts := map[string]string{"COMMAND": d.request.Command, "TYPE": d.request.Type}
	for i, arg := range d.request.Args {
		texts[fmt.Sprintf("argument %d", i+1)] = arg
	}
	for _, name := range requestFlags {
		texts["--"+name] = d.cmd.Flag(name).Value.String()
	}

	for _, name := range slices.Sorted(maps.Keys(texts)) {
		if !utf8.ValidString(texts[name]) {
			return errs.Invalid(name, texts[name], "valid UTF-8")
		}
	}
	return nil
}

func (a *app) run() *cobra.Command {
	cmd := &cobra.Command{
		Use: "run COMMAND [ARG...]", Short: "Run an allowed command on hosts", ValidArgsFunction: cobra.NoFileCompletions,
		Long: `Run a command from the hosts' allow-lists, without a shell. Put arguments that begin with a dash after --.

` + resultsHelp,
		Example: `  nekoq host run reload nginx -l role=web --batch 10% --max-failed 1
  nekoq host run disk --all --deep
  nekoq host run disk --hosts web1,web2 -- -h
  nekoq host run --retry 42`,
	}
	d := a.addDispatchFlags(cmd)
	retry := cmd.Flags().String("retry", "", "repeat the command or call with this `ID` on the hosts where it did not succeed")

	cmd.RunE = a.RunWithRetryingClient(func(ctx context.Context, c *client.Client, args []string) error {
		switch changed := cmd.Flags().Changed; {
		case changed("retry") && (len(args) > 0 || slices.ContainsFunc(requestFlags, changed)):
			return errs.New(errs.InvalidArgument,
				"--retry repeats the earlier command as it was: remove the arguments and the flags that select or pace hosts")
		case changed("retry"):
			return a.retry(ctx, c, *retry, d.noWait)
		case len(args) == 0:
			return errs.New(errs.InvalidArgument, "missing COMMAND: want a name from the hosts' agent.toml, or --retry ID")
		}

		d.request.Command, d.request.Args = args[0], args[1:]
		return a.dispatch(ctx, c, d)
	})
	return cmd
}

func (a *app) call() *cobra.Command {
	cmd := &cobra.Command{
		Use: "call TYPE [INPUT|@FILE|-]", Short: "Send a message to a processor on hosts", Args: cobra.RangeArgs(1, 2),
		Long: `Send a message of up to 64 KiB to the app that handles its type on each host. The reply is the standard output.

` + resultsHelp,
		Example: "  nekoq host call resize @in.json --hosts web1,web2\n  nekoq host call flush sessions --all",
	}
	d := a.addDispatchFlags(cmd)

	cmd.RunE = a.RunWithRetryingClient(func(ctx context.Context, c *client.Client, args []string) (err error) {
		d.request.Type = args[0]
		if d.request.IsCommand() {
			return errs.Invalid("TYPE", args[0], `the message type of a processor; use "nekoq host run" for commands`)
		}
		if len(args) > 1 {
			if d.request.Input, err = a.readInput(args[1]); err != nil {
				return err
			}
		}
		return a.dispatch(ctx, c, d)
	})
	return cmd
}

func (a *app) readInput(arg string) (input []byte, err error) {
	switch file, isFile := strings.CutPrefix(arg, "@"); {
	case file == "-":
		input, err = format.ReadAll(a.Stdin, api.MaxInputBytes)
	case isFile:
		input, err = format.ReadFile(file, api.MaxInputBytes)
	case len(arg) > api.MaxInputBytes:
		return nil, errs.New(errs.TooLarge, "the input has %d bytes; the maximum is %d", len(arg), api.MaxInputBytes)
	default:
		input = []byte(arg)
	}
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "INPUT: %v", err).Wrap(err)
	}
	return input, nil
}

func (a *app) dispatch(ctx context.Context, c *client.Client, d *dispatchFlags) error {
	if err := d.check(); err != nil {
		return err
	}
	command, err := c.Hosts().Dispatch(ctx, d.request)
	if err != nil {
		return err
	}
	if d.request.Key != "" && hasExecuted(&command) {
		a.Notef("nothing runs again: this key belongs to the earlier command %d of %s", command.ID, output.Time(command.Created))
	}
	return a.followOrPrintID(ctx, c, &command, d.noWait)
}

// hasExecuted reports whether c has already run on a host, which means that it was not just created.
func hasExecuted(c *api.Command) bool {
	return c.Outcomes[api.OK]+c.Outcomes[api.Failed]+c.Outcomes[api.TimedOut]+c.Outcomes[api.Lost] > 0
}

func (a *app) retry(ctx context.Context, c *client.Client, text string, noWait bool) error {
	id, err := parseID(text)
	if err != nil {
		return err
	}
	command, err := c.Hosts().Retry(ctx, id)
	if err != nil {
		return err
	}
	return a.followOrPrintID(ctx, c, &command, noWait)
}

// followOrPrintID follows a dispatched command, or only prints its ID if noWait is set.
func (a *app) followOrPrintID(ctx context.Context, c *client.Client, command *api.Command, noWait bool) error {
	if noWait {
		return a.Print(command, func(t *output.Table) { t.Row(command.ID) })
	}
	return a.follow(ctx, c, command)
}
