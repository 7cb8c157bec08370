package serve

import (
	"context"
	"time"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/manifest/api"
	"nekoq/manifest/manifestfile"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/errs"
)

// prepareApply reads the files of "nekoq serve --apply", and returns the function that applies them.
func (a *app) prepareApply(cfg *configs.Config, paths []string) (func(ctx context.Context, endpoint string) error, error) {
	if cfg.Mode == configs.ModeCluster || cfg.TLS.ModeOf("native", false /* secure */) == tlsdoor.Required {
		return nil, errs.New(errs.InvalidArgument, `--apply needs a LocalSwitch that does not require TLS; start without it, and run "nekoq apply"`)
	}
	files, err := manifestfile.Read(paths, a.Stdin, a.Variable)
	if err != nil {
		return nil, err
	}

	return func(ctx context.Context, endpoint string) error {
		c, err := client.New(client.Config{Endpoints: []string{endpoint}, NoDiscovery: true, Token: a.Getenv("NEKOQ_TOKEN", ""), Timeout: time.Hour})
		if err != nil {
			return err
		}
		defer c.Close()

		applied, err := files.Apply(ctx, c, api.ApplyManifestRequest{})
		a.WarnOfSecrets(files.Warnings(), err)
		if err != nil {
			return err
		}
		for _, note := range applied.Notes {
			a.Notef("%s", note)
		}
		return nil
	}, nil
}
