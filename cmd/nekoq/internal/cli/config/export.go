package config

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/importer"
)

// addImportFlags adds the flags that clone and import share.
func addImportFlags(cmd *cobra.Command, ifExists *string, draft, dryRun *bool, comment *string) {
	cmd.Flags().StringVar(ifExists, "if-exists", "fail", "how to handle existing items: fail, skip or overwrite")
	cmd.Flags().BoolVar(draft, "draft", false, "create drafts instead of publishing")
	cmd.Flags().BoolVar(dryRun, "dry-run", false, "show the changes without applying them")
	cmd.Flags().StringVar(comment, "comment", "", "comment for the history")
}

// printOutcome returns err if the request failed, and otherwise prints what it did with each item.
func (a *app) printOutcome(err error, o *client.ConfOutcome) error {
	if err != nil {
		return err
	}

	for _, s := range o.Steps {
		if s.Warning != "" {
			a.Notef("%s: %s", s.Path(), output.Neutralize(s.Warning))
			fmt.Fprint(a.Stderr, output.Neutralize(s.Diff))
		}
	}
	a.Warn(o.Problems)
	return a.Print(o, func(t *output.Table) {
		t.Row("ITEM", "ACTION")
		for _, s := range o.Steps {
			t.Row(s.Path(), s.Did)
		}
	})
}

func (a *app) confClone() *cobra.Command {
	var req client.ConfClone
	cmd := &cobra.Command{
		Use:   "clone FROM-AREA/GROUP TO-AREA/GROUP",
		Short: "Copy the published items of a group to another group or area", Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if req.FromArea, req.FromGroup, err = parseGroupAddress(args[0]); err != nil {
				return err
			}
			if req.ToArea, req.ToGroup, err = parseGroupAddress(args[1]); err != nil {
				return err
			}

			return a.WithLongTimeout(cmd, func(ctx context.Context, c *client.Client) error {
				o, err := c.Conf().Clone(ctx, req)
				return a.printOutcome(err, &o)
			})
		},
	}

	cmd.Flags().StringSliceVar(&req.Keys, "key", nil, "keys to copy (default: all)")
	addImportFlags(cmd, &req.IfExists, &req.Draft, &req.DryRun, &req.Comment)
	forceFlag(cmd, &req.Force, "copy even if that replaces another user's draft or breaks a reference")
	return cmd
}

func (a *app) confCompare() *cobra.Command {
	var req client.ConfCompare
	cmd := &cobra.Command{
		Use: "compare AREA/GROUP AREA/GROUP", Short: "Compare two groups key by key", Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if req.LeftArea, req.LeftGroup, err = parseGroupAddress(args[0]); err != nil {
				return err
			}
			if req.RightArea, req.RightGroup, err = parseGroupAddress(args[1]); err != nil {
				return err
			}

			return a.WithLongTimeout(cmd, func(ctx context.Context, c *client.Client) error {
				resp, err := c.Conf().Compare(ctx, req)
				return a.PrintResponse(err, resp, func(t *output.Table) {
					t.Row("KEY", "STATUS")
					for _, k := range resp.Keys {
						t.Row(k.Key, k.Status)
						if k.Unified != "" {
							t.Text(strings.TrimSuffix(output.Neutralize(k.Unified), "\n") + "\n")
						}
					}
				})
			})
		},
	}

	cmd.Flags().BoolVar(&req.Effective, "effective", false, "compare effective configuration, including inherited items")
	cmd.Flags().BoolVar(&req.Diff, "diff", false, "print the differences in content")
	return cmd
}

func (a *app) confExport() *cobra.Command {
	var req client.ConfExport
	cmd := &cobra.Command{
		Use: "export DIR|FILE.zip", Short: "Export published items to a directory or zip file", Args: cobra.ExactArgs(1),
		Long: `Export published items, including hidden keys, as AREA/GROUP/KEY files with the manifest nekoq.json.
The export is consistent at one revision. A name that ends in .zip creates a zip file; any other
creates a directory.`,
		RunE: a.RunWithClient(func(ctx context.Context, c *client.Client, args []string) error {
			var files []client.ConfFile
			manifest := client.ConfManifest{Items: []client.ConfArchived{}}
			if err := c.Conf().Export(ctx, req, func(item client.ConfArchived) error {
				if err := item.Check(); err != nil { // the names are used as file paths
					return err
				}
				files = append(files, item.Files()...)
				manifest.Add(item)
				return nil
			}); err != nil {
				return err
			}

			text, err := json.MarshalIndent(manifest, "", "  ")
			if err != nil {
				return err
			}
			if err := writeArchive(args[0], append(files, client.ConfFile{Name: api.ManifestName, Bytes: text})); err != nil {
				return err
			}

			return a.Print(map[string]any{
				"items":    len(manifest.Items),
				"to":       args[0],
				"revision": manifest.Revision,
				"secrets":  manifest.Secrets,
			}, func(t *output.Table) {
				summary := output.Count(len(manifest.Items), "item")
				if manifest.Revision != 0 { // an empty export has no revision
					summary = fmt.Sprintf("%s as of revision %d", summary, manifest.Revision)
				}
				t.Row(summary + " to " + args[0])
				if omitted := len(manifest.Secrets); omitted > 0 {
					t.Row(output.Count(omitted, "secret") + " omitted, and listed in nekoq.json")
				}
			})
		}),
	}
	cmd.Flags().StringVar(&req.Area, "area", "", "export only this area")
	cmd.Flags().StringVar(&req.Group, "group", "", "export only this group; requires --area")
	cmd.Flags().StringSliceVar(&req.With, "with", nil, "also export any of: drafts (with scheduled releases), gray, history")
	return cmd
}

// writeArchive writes files to a zip file if path ends in .zip, and to a directory otherwise.
func writeArchive(path string, files []client.ConfFile) error {
	if strings.EqualFold(filepath.Ext(path), ".zip") {
		archive, err := importer.Zip(files)
		if err != nil {
			return err
		}
		return os.WriteFile(path, archive, 0o600)
	}
	for _, entry := range files {
		file := filepath.Join(path, filepath.FromSlash(entry.Name))
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			return err
		}
		if err := os.WriteFile(file, entry.Bytes, 0o600); err != nil {
			return err
		}
	}
	return nil
}
