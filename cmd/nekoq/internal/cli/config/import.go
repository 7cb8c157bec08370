package config

import (
	"context"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/services/errs"
	"nekoq/warehouse/config/importer"
)

func (a *app) confImport() *cobra.Command {
	var req client.ConfImport
	cmd := &cobra.Command{
		Use: "import DIR|FILE.zip", Short: "Import items from a directory or zip file", Args: cobra.ExactArgs(1),
		Long: `Import AREA/GROUP/KEY files from a directory or zip file atomically. More than 10,000 items or 14
MiB are split into parts: all parts are checked first, then each is imported atomically. Unchanged
items are skipped, so you can repeat an interrupted import.

--area and --group override the paths, which may then be GROUP/KEY or KEY. Symbolic links are
followed. Names that begin with a dot are skipped unless the manifest lists them.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			parts, err := importer.Read(args[0])
			if err != nil {
				return errs.New(errs.InvalidArgument, "cannot read the archive: %s", err)
			}
			return a.WithLongTimeout(cmd, func(ctx context.Context, c *client.Client) error {
				out, err := importer.Import(ctx, c.Conf(), req, parts, a.Progressf)
				return a.printOutcome(err, out)
			})
		},
	}
	cmd.Flags().StringVar(&req.Area, "area", "", "import all items into this area")
	cmd.Flags().StringVar(&req.Group, "group", "", "import all items into this group")
	addImportFlags(cmd, &req.IfExists, &req.Draft, &req.DryRun, &req.Comment)
	forceFlag(cmd, &req.Force, "import even if that replaces another user's draft or a scheduled release, or makes a dependant invalid")
	return cmd
}
