package apps

import (
	"context"

	"nekoq/client"
	"nekoq/hosts/api"
	tracesapi "nekoq/traces/api"
)

// cluster is what apps need of the cluster.
type cluster interface {
	Report(ctx context.Context, reports *api.InstanceReports) error
	ConfirmStep(ctx context.Context, step *api.StepRef) (*api.Permit, error)
	ReportHook(ctx context.Context, report *api.HookReport) (*api.Permit, error)
	Download(ctx context.Context, p api.Package, path string) error
	Register(ctx context.Context, r client.Registration) (deregister func(context.Context) error, err error)
	Export(ctx context.Context, r *tracesapi.ExportRequest) (*tracesapi.Exported, error)
}

type clusterClient struct{ c *client.Client }

func (c clusterClient) Report(ctx context.Context, reports *api.InstanceReports) error {
	_, err := client.Call(ctx, c.c, &api.ReportInstances, reports)
	return err
}

func (c clusterClient) ConfirmStep(ctx context.Context, step *api.StepRef) (*api.Permit, error) {
	return client.Call(ctx, c.c, &api.ConfirmStep, step)
}

func (c clusterClient) ReportHook(ctx context.Context, report *api.HookReport) (*api.Permit, error) {
	return client.Call(ctx, c.c, &api.ReportHook, report)
}

func (c clusterClient) Export(ctx context.Context, r *tracesapi.ExportRequest) (*tracesapi.Exported, error) {
	return client.Call(ctx, c.c, &tracesapi.Export, r)
}

func (c clusterClient) Download(ctx context.Context, p api.Package, path string) error {
	return c.c.Packages().Download(ctx, p, path)
}

func (c clusterClient) Register(ctx context.Context, r client.Registration) (func(context.Context) error, error) {
	registered, err := c.c.Naming().Register(ctx, r)
	if err != nil {
		return nil, err
	}
	return registered.Close, nil
}
