package demo

import (
	"context"
	_ "embed"
	"strings"

	"nekoq/client"
	"nekoq/manifest/api"
	"nekoq/manifest/manifestfile"
	"nekoq/services/errs"
)

//go:embed shop.yaml
var manifest []byte

// consumerGroups lists the queues with a named group, which users can pause. The others use their default group.
var consumerGroups = map[string]string{"shipping": "packers"}

// provision applies the shop's manifest and adds its first data, as a deployment script would.
func provision(ctx context.Context, endpoint string) error {
	c, err := client.New(clientConfig(endpoint, "provision"))
	if err != nil {
		return err
	}
	defer c.Close()

	var files manifestfile.Files
	if err := files.Parse("shop.yaml", manifest); err != nil {
		return err
	}
	if _, err := files.Apply(ctx, c, api.ApplyManifestRequest{}); err != nil {
		return err
	}
	if err := fillStock(ctx, c); err != nil {
		return err
	}

	// This release is the mistake that users are asked to find.
	_, err = c.Conf().Publish(ctx, client.ConfPublish{
		Address: client.ConfAddress{Area: area, Group: configGroup, Key: settingsKey},
		Bytes:   []byte(strings.Replace(*files.Config[0].Content, "csv", "xlsx", 1)), Comment: "Export the stock as a spreadsheet",
	})
	if err != nil {
		return err
	}

	// The first runs do not wait for the schedule. A conflict means that it has just started one.
	for _, job := range []string{"restock", "check-storefront"} {
		if _, err := c.Transact(ctx, client.RunJobStep(area, job, nil)); err != nil && !errs.Has(err, errs.Conflict) {
			return err
		}
	}
	return nil
}
