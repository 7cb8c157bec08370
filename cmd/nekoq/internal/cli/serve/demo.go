package serve

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/configs"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/errs"
)

// demoSettings keep the demo temporary, small over days and quick to react. They override the file and the
// environment, which may describe a real server, but not the command line.
var demoSettings = map[string]string{
	"node.data_dir":               "",
	"backup.dir":                  "",
	"backup.url":                  "",
	"traces.forward_endpoint":     "",
	"traces.forward_only":         "false",
	"traces.max_disk_bytes":       "67108864",
	"audit.max_bytes":             "8388608",
	"scheduling.log_age":          "2h",
	"warehouse.compact_mode":      "revision",
	"warehouse.compact_revisions": "10000",
	"alerts.interval":             "2s",
}

// serveDemo runs "nekoq serve --demo". It does not look for settings in a data directory.
func (a *app) serveDemo(cmd *cobra.Command, f *Flags) error {
	src := f.source(a.State, cmd)
	for key, value := range demoSettings {
		if !slices.ContainsFunc(f.set, func(s string) bool { return strings.HasPrefix(s, key+"=") }) {
			src.Flags = slices.Insert(src.Flags, 0, configs.Flag{Name: "--demo", Key: key, Value: value})
		}
	}

	// A conflict is reported first, because it causes other errors, such as the missing settings of a cluster.
	loaded, err := configs.Load(src)
	if key, reason := demoConflict(&loaded.Config); key != "" {
		return errs.New(errs.InvalidArgument, "--demo %s; remove the setting %s (%s), or run without --demo", reason, key, loaded.Origin(key))
	}
	if err != nil {
		return err
	}
	return a.ServeDemo(cmd.Context(), loaded)
}

// demoConflict returns a setting with which the demo cannot run, or "".
func demoConflict(cfg *configs.Config) (key, reason string) {
	switch {
	case cfg.Mode == configs.ModeCluster:
		return "mode", "runs a LocalSwitch"
	case cfg.Node.DataDir != "":
		return "node.data_dir", "keeps its data in a temporary directory"
	case cfg.TLS.ModeOf("native", false /* secure */) == tlsdoor.Required:
		return "tls.native", "connects to the client port without TLS"
	}

	for _, key := range configs.Keys() {
		if service, ok := strings.CutPrefix(key, "services."); ok && !cfg.Services.On(service) {
			return key, "uses every service"
		}
	}
	return "", ""
}
