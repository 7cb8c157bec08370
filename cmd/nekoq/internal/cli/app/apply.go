package app

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/apply"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/hosts/api"
	"nekoq/hosts/appfile"
	"nekoq/internal/filevalue"
	manifestapi "nekoq/manifest/api"
	"nekoq/manifest/manifestfile"
	"nekoq/services/errs"
)

func (a *app) apply() *cobra.Command {
	cmd := &cobra.Command{
		Use: "apply -f FILE", Short: "Create or update an app from a file", Args: cobra.NoArgs,
		Long: `Upload the packages of an app file and roll out its definition. The same file and packages again change
nothing. A package is an archive or a directory; its path is relative to the file. See docs/build/apps.md.

With --follow, the exit code is 1 unless the release completes or awaits promotion, on at least one host.`,
		Example: "  nekoq app apply -f shop.yaml --follow",
	}
	files := cmd.Flags().StringArrayP("file", "f", nil, "app `FILE` in YAML, JSON or TOML, or - for standard input")
	follow := followFlag(cmd)
	dryRun := cmd.Flags().Bool("dry-run", false, "show the changes without uploading or applying anything")
	cmd.MarkFlagsMutuallyExclusive("dry-run", "follow")
	_ = cmd.MarkFlagRequired("file")
	_ = cmd.MarkFlagFilename("file", "yaml", "yml", "json", "toml")

	cmd.RunE = a.RunWithRetryingClient(func(ctx context.Context, c *client.Client, _ []string) error {
		if len(*files) > 1 {
			return errs.New(errs.InvalidArgument, "--file is given %d times; apply one app at a time", len(*files))
		}
		if *dryRun {
			manifest, err := manifestfile.Read(*files, a.Stdin, a.Variable)
			if err == nil {
				_, err = apply.Run(ctx, a.State, c, manifest, manifestapi.ApplyManifestRequest{DryRun: true, Redeploy: true})
			}
			return err
		}

		applied, err := a.applyFile(ctx, c, (*files)[0])
		if err != nil {
			return err
		}

		text := shortName(applied.AppRef) + ": unchanged"
		if applied.Changed {
			text = fmt.Sprintf("%s: created release %d", shortName(applied.AppRef), applied.Latest.Number)
		}
		if applied.State == api.AppStopped && !applied.Changed {
			a.Notef(`the app is stopped; start it with "nekoq app restart %s"`, shortName(applied.AppRef))
		}
		if applied.Hosts == 0 {
			a.Notef(`no host matches the app's area and labels; see "nekoq host ls"`)
		}

		isSettled := !applied.Changed && applied.Latest.State != api.ReleaseRollingOut && applied.Hosts > 0
		if !*follow || isSettled {
			return a.Print(applied, func(t *output.Table) { t.Row(text) })
		}
		a.Notef("%s", text)
		return a.followRelease(ctx, c.Apps(), &applied.App)
	})
	return cmd
}

func (a *app) applyFile(ctx context.Context, c *client.Client, path string) (applied api.AppliedApp, err error) {
	b, err := a.ReadFile("--file", path)
	if err != nil {
		return applied, err
	}
	name := path
	if path == "-" {
		name = "standard input"
	}
	values := filevalue.Reader{Getenv: a.Variable}
	file, err := appfile.Parse(name, b, values.Filter)
	if err != nil {
		return applied, err
	}
	a.Warn(values.Warnings())

	if len(file.Spec.Package) > 0 {
		a.Progressf("uploading %s", output.Count(len(file.Spec.Package), "package"))
	}
	file.Match = c.Packages().Match
	spec, err := file.Upload(ctx, filepath.Dir(path), c.Packages().Upload)
	if err != nil {
		return applied, err
	}
	if applied, err = c.Apps().Apply(ctx, file.App, spec); err != nil {
		return applied, file.Locate(err)
	}
	return applied, nil
}
