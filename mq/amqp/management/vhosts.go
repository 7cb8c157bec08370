package management

import (
	"cmp"

	"nekoq/mq/api"
	"nekoq/services/access/rabbitmq"
	"nekoq/services/errs"
)

var virtualHostRoutes = []route{
	{pattern: "GET vhosts", tag: management, handle: listVirtualHosts},
	{pattern: "GET vhosts/{vhost}", tag: administrator, handle: only(listVirtualHosts)},
	{pattern: "PUT vhosts/{name}", tag: administrator, handle: putVirtualHost},
	{pattern: "DELETE vhosts/{name}", tag: administrator, handle: deleteVirtualHost, timeout: longTimeout},
}

func listVirtualHosts(r *request) (any, error) {
	var items []object
	for _, name := range r.hosts() {
		host, _ := r.topo.GetVirtualHost(name)
		f, err := r.figuresOf(name)
		if err != nil {
			return nil, err
		}
		items = append(items, f.withLengths(object{
			"name": name, "description": host.Description, "tags": append([]string{}, host.Tags...),
			"default_queue_type": cmp.Or(host.DefaultQueueType, "undefined"), "tracing": false, "message_stats": f.messageStats(),
		}))
	}
	return items, nil
}

func putVirtualHost(r *request) (any, error) {
	name := r.PathValue("name")
	host, exists := r.topo.GetVirtualHost(name)
	body := struct {
		Description      string
		Tags             *rabbitmq.Tags
		DefaultQueueType string `json:"default_queue_type"`
		Tracing          boolean
	}{Description: host.Description, DefaultQueueType: host.DefaultQueueType}
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	if body.Tracing {
		return nil, errs.Invalid("tracing", true, "false, since NekoQ has no firehose tracer")
	}

	req := &api.SetVirtualHostRequest{VirtualHost: name, VirtualHostSpec: api.VirtualHostSpec{
		Description: body.Description, Tags: *cmp.Or(body.Tags, (*rabbitmq.Tags)(&host.Tags)),
	}}
	if body.DefaultQueueType != "undefined" {
		req.DefaultQueueType = body.DefaultQueueType
	}
	if exists {
		req.IfRevision = &host.Revision
	}
	_, err := call(r, &api.SetVirtualHost, req)
	return putStatus(!exists), err
}

func deleteVirtualHost(r *request) (any, error) {
	_, err := call(r, &api.DeleteVirtualHost, &api.DeleteVirtualHostRequest{VirtualHost: r.PathValue("name")})
	return noContent, err
}
