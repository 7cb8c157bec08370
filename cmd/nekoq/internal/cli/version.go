package cli

import (
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/cli/output"
)

// addVersion adds `nekoq version` and `nekoq --version`. Cobra's own flag would ignore --output.
func (a *app) addVersion(root *cobra.Command) {
	root.AddCommand(&cobra.Command{
		Use: "version", Short: "Print the version", Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error { return a.printVersion() },
	})

	showVersion := root.Flags().Bool("version", false, "print the version and exit")
	runRoot := root.RunE
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if *showVersion {
			return a.printVersion()
		}
		return runRoot(cmd, args)
	}
}

func (a *app) printVersion() error {
	v := struct {
		Version string `json:"version"`
		Go      string `json:"go"`
		OS      string `json:"os"`
		Arch    string `json:"arch"`
	}{a.Version, runtime.Version(), runtime.GOOS, runtime.GOARCH}

	return a.Print(v, func(*output.Table) {
		fmt.Fprintf(a.Stdout, "nekoq %s (%s, %s/%s)\n", v.Version, v.Go, v.OS, v.Arch)
	})
}
