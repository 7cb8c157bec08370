package management

import (
	"nekoq/mq/api"
	"nekoq/mq/internal/definitions"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

// maxLimitAttempts bounds the retries of a change that competes with others. Tools set both limits at once.
const maxLimitAttempts = 10

var limitRoutes = []route{
	{pattern: "GET vhost-limits", tag: management, handle: listLimits},
	{pattern: "GET vhost-limits/{vhost}", tag: management, handle: listLimits, monitored: true},
	{pattern: "PUT vhost-limits/{vhost}/{name}", tag: administrator, handle: putLimit},
	{pattern: "DELETE vhost-limits/{vhost}/{name}", tag: administrator, handle: deleteLimit},

	// Users have no limits. RabbitMQ's Kubernetes operator reads them whenever it reconciles a user.
	{pattern: "GET user-limits", tag: management, handle: emptyList},
	{pattern: "GET user-limits/{user}", tag: management, handle: emptyList},
	{pattern: "PUT user-limits/{user}/{name}", tag: administrator, handle: rejectUserLimit},
}

// listLimits omits the virtual hosts that have none.
func listLimits(r *request) (any, error) {
	var items []object
	for _, name := range r.hosts() {
		host, _ := r.topo.GetVirtualHost(name)
		if limits := definitions.LimitsOf(host.Limits); len(limits) > 0 {
			items = append(items, object{"vhost": name, "value": limits})
		}
	}
	return items, nil
}

func putLimit(r *request) (any, error) {
	var body struct{ Value *integer }
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	if body.Value == nil {
		return nil, errs.New(errs.InvalidArgument, "value: missing; pass the limit, or -1 for none")
	}
	return noContent, setLimit(r, int64(*body.Value))
}

func deleteLimit(r *request) (any, error) { return noContent, setLimit(r, api.NoLimit) }

// setLimit changes the limit that the path names, and keeps the rest of the virtual host.
func setLimit(r *request, value int64) error {
	req := &api.SetVirtualHostRequest{VirtualHost: r.host}
	limit := definitions.Limits{r.PathValue("name"): value}

	topo := r.topo
	for attempt := 1; ; attempt++ {
		host, _ := topo.GetVirtualHost(r.host)
		req.VirtualHostSpec = definitions.SpecOf(&host)
		req.IfRevision = &host.Revision
		if err := limit.SetOn(&req.VirtualHostSpec); err != nil {
			return err
		}

		_, err := call(r, &api.SetVirtualHost, req)
		if !errs.Has(err, errs.RevisionMismatch) || attempt == maxLimitAttempts {
			return err
		}

		if topo, err = replica.Read(r.ctx, r.Replica, replica.Linearizable, topology.Read); err != nil {
			return err
		}
		if err := topo.CheckVirtualHost(r.host); err != nil {
			return err
		}
	}
}

func rejectUserLimit(*request) (any, error) {
	return nil, errs.New(errs.InvalidArgument, "limits of users are not supported; limit the user's virtual hosts with vhost-limits")
}
