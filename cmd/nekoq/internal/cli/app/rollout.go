package app

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/hosts/api"
	"nekoq/services/errs"
)

func followFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("follow", false, "show the progress of the rollout, and exit with 1 if it fails")
}

func (a *app) promote() *cobra.Command {
	cmd := &cobra.Command{Use: "promote APP", Short: "Continue a rollout after its canary", Args: cobra.ExactArgs(1)}
	cmd.RunE = a.runRollout(cmd, client.Apps.Promote, a.followRelease)
	return cmd
}

func (a *app) rollback() *cobra.Command {
	cmd := &cobra.Command{
		Use: "rollback APP", Short: "Return an app to an earlier release", Args: cobra.ExactArgs(1),
		Long: "Return an app to an earlier release: during a rollout to the last completed one,\n" +
			"and otherwise to the one that the current release replaced.",
		Example: "  nekoq app rollback shop --follow\n  nekoq app rollback shop --to 7",
	}
	to := cmd.Flags().Uint64("to", 0, "return to the completed release with this `NUMBER`")

	rollback := func(apps client.Apps, ctx context.Context, ref api.AppRef) (api.App, error) {
		if cmd.Flags().Changed("to") && *to == 0 {
			return api.App{}, errs.Invalid("--to", *to, `the number of a release, as in "nekoq app history"`)
		}
		return apps.Rollback(ctx, ref, *to)
	}
	cmd.RunE = a.runRollout(cmd, rollback, a.followRollout)
	return cmd
}

func (a *app) restart() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "restart APP",
		Aliases: []string{"start"},
		Short:   "Restart an app in batches, or start a stopped one",
		Args:    cobra.ExactArgs(1),
	}
	cmd.RunE = a.runRollout(cmd, client.Apps.Restart, a.followRollout)
	return cmd
}

// runRollout adds --follow to cmd, and returns a RunE that sends the request and, with that flag, calls await.
func (a *app) runRollout(
	cmd *cobra.Command, request func(client.Apps, context.Context, api.AppRef) (api.App, error), await func(context.Context, client.Apps, *api.App) error,
) func(*cobra.Command, []string) error {
	follow := followFlag(cmd)
	return a.runWithApp(func(ctx context.Context, apps client.Apps, ref api.AppRef) error {
		s, err := request(apps, ctx, ref)
		if err != nil || !*follow {
			return a.printState(&s, err)
		}
		return await(ctx, apps, &s)
	})
}

// printState returns err if the request failed, and otherwise prints the app in one line.
func (a *app) printState(s *api.App, err error) error {
	return a.PrintResponse(err, s, func(t *output.Table) {
		if s.Rollout != nil {
			t.Row(shortName(s.AppRef) + ": " + describeRollout(s))
		} else {
			t.Row(shortName(s.AppRef) + ": " + describeCurrent(s))
		}
	})
}

// describeCurrent says on how many hosts the current release is healthy. App.Healthy also counts those
// that have missed its rollout, and are healthy with another release.
func describeCurrent(s *api.App) string {
	behind := 0
	for i := range s.Instances {
		if in := &s.Instances[i]; in.Online && in.State == api.InstanceHealthy && in.Release != s.Current {
			behind++
		}
	}

	text := fmt.Sprintf("release %d is healthy on %d of %s", s.Current, s.Healthy-behind, output.Count(s.Hosts, "host"))
	if behind > 0 {
		text += fmt.Sprintf(`; another release still runs on %d (see "nekoq app status %s")`, behind, shortName(s.AppRef))
	}
	return text
}

func describeRollout(s *api.App) string {
	r := s.Rollout
	text := fmt.Sprintf("release %d: %s", r.Release, r.Phase)
	if s.State == api.AppRollingBack {
		text = fmt.Sprintf("rolling back to release %d", r.Release)
	}

	if r.Phase != api.PhaseStaging {
		text += fmt.Sprintf(", %d of %s updated", r.Updated, output.Count(s.Hosts, "host"))
	}
	if r.Note != "" {
		text += " (" + r.Note + ")"
	}
	return text
}

// describeHook returns the state and the output of a before_release command as printable lines.
func describeHook(run *api.HookRun) []string {
	lines := []string{"before_release: " + output.Words(run.State)}
	if run.Host != "" {
		lines[0] += " on " + run.Host
	}
	for line := range strings.Lines(strings.ReplaceAll(run.Output, "\t", "    ")) {
		lines = append(lines, "  | "+output.Printable([]byte(strings.TrimRight(line, "\r\n")), 0))
	}
	return lines
}

// followRelease waits for the outcome of an app's latest release.
func (a *app) followRelease(ctx context.Context, apps client.Apps, start *api.App) error {
	p := a.newProgress(start)
	failure, err := p.awaitRelease(ctx, apps, start.Latest.Number)
	if err != nil {
		return err
	}
	if failure != "" {
		return p.failed(failure)
	}
	return a.printState(&p.last, nil)
}

// awaitRelease waits for the outcome of a release, and returns why it was no success, or "".
func (p *progress) awaitRelease(ctx context.Context, apps client.Apps, number uint64) (failure string, err error) {
	release, err := apps.Wait(ctx, p.last.AppRef, number, p.update)
	if err != nil {
		return "", p.interrupted(err)
	}

	if len(release.Pending) > 0 {
		p.Notef("these hosts are offline or in maintenance, and follow later: %s", strings.Join(release.Pending, ", "))
	}
	switch release.State {
	case api.ReleaseFailed:
		return fmt.Sprintf("release %d failed: %s", release.Number, release.Error), nil
	case api.ReleaseSuperseded:
		return fmt.Sprintf("release %d was replaced, rolled back or stopped before it completed", release.Number), nil
	case api.ReleaseRollingOut:
		p.Notef(`the canary is healthy; continue with "nekoq app promote %s"`, shortName(p.last.AppRef))
	}
	if p.last.Hosts == 0 {
		return fmt.Sprintf("release %d runs nowhere until a host matches", release.Number), nil
	}
	return "", nil
}

// followRollout waits for the end of a rollback or restart. Neither creates a release that followRelease
// could wait for.
func (a *app) followRollout(ctx context.Context, apps client.Apps, start *api.App) error {
	p := a.newProgress(start)
	inProgress := func(s *api.App) bool {
		return s.Failure == "" && s.Rollout != nil && s.Rollout.Started.Equal(start.Rollout.Started)
	}
	if start.Rollout != nil {
		for s, err := range apps.Watch(ctx, start.AppRef) {
			if err != nil {
				return p.interrupted(err)
			}
			p.update(s)
			if !inProgress(&s) {
				break
			}
		}
	}

	switch s := &p.last; {
	case s.Failure != "":
		return p.failed(s.Failure)
	case s.State != api.AppRunning || (start.Rollout != nil && s.Current != start.Rollout.Release):
		return p.failed("another change replaced the rollout; the app is now " + output.Words(s.State))
	}
	return a.printState(&p.last, nil)
}

// progress reports on standard error what changes during a rollout.
type progress struct {
	*app
	last    api.App
	printed map[string]string // the last line for each host; the key "" is the rollout

	awaitedHook uint64 // the release whose before_release command has yet to be printed
}

func (a *app) newProgress(start *api.App) *progress {
	p := &progress{app: a, last: *start, printed: map[string]string{}}
	if run := start.Latest.BeforeRelease; run != nil && !api.IsFinal(run.State) {
		p.awaitedHook = start.Latest.Number
	}
	for i := range start.Instances {
		p.printed[start.Instances[i].Host] = describeInstance(&start.Instances[i])
	}
	return p
}

func describeInstance(in *api.Instance) string {
	text := "  " + in.Host + ": " + instanceState(in)
	if in.Release != 0 {
		text += fmt.Sprintf(", release %d", in.Release)
	}
	if in.Message != "" {
		text += " (" + in.Message + ")"
	}
	return text
}

func (p *progress) update(s api.App) {
	p.last = s
	for i := range s.Instances {
		p.printIfChanged(s.Instances[i].Host, describeInstance(&s.Instances[i]))
	}
	if run := s.Latest.BeforeRelease; run != nil && api.IsFinal(run.State) && p.awaitedHook == s.Latest.Number {
		p.awaitedHook = 0
		for _, line := range describeHook(run) {
			p.Notef("%s", line)
		}
	}
	// Skip the uninformative state between two steps, in which a rollout waits for nothing.
	if s.Rollout != nil && (s.Rollout.Note != "" || s.Rollout.Updated > 0) {
		p.printIfChanged("", describeRollout(&s))
	}
}

func (p *progress) printIfChanged(key, line string) {
	if p.printed[key] != line {
		p.printed[key] = line
		p.Notef("%s", output.Printable([]byte(line), 0))
	}
}

func (p *progress) interrupted(err error) error {
	p.Notef(`no longer following the rollout; see "nekoq app status %s"`, shortName(p.last.AppRef))
	return err
}

func (p *progress) failed(reason string) error {
	p.Notef("%s", output.Printable([]byte(reason), 0))
	if p.Output == "json" {
		if err := p.Print(p.last, nil); err != nil {
			return err
		}
	}
	return exit.Status(exit.Error)
}
