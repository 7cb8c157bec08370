package management

import (
	"net/http"

	"nekoq/mq/api"
	"nekoq/services/access/rabbitmq"
	"nekoq/services/auth"
)

// tag is a RabbitMQ user tag.
type tag string

const (
	management    tag = rabbitmq.Management
	policymaker   tag = rabbitmq.Policymaker
	monitoring    tag = rabbitmq.Monitoring
	administrator tag = rabbitmq.Administrator
)

// demand returns the permission that a tag stands for.
func (t tag) demand() auth.Demand {
	return rabbitmq.OnTag(string(t))
}

// authorize checks the route's tag, and the caller's access to the path's virtual host.
func (r *request) authorize() error {
	if err := r.require(r.route.tag.demand()); err != nil {
		return err
	}
	if r.host == "" || r.reachesEveryHost() {
		return nil
	}

	if err := r.topo.CheckVirtualHost(r.host); err != nil && r.sees(r.host) { // others must not learn which hosts exist
		return err
	}
	return r.require(api.OnVirtualHost(auth.Read, r.host))
}

// reachesEveryHost reports whether the caller needs no permission in the path's virtual host. As in RabbitMQ, an
// administrator needs none to read, or to change policies. Messages, queues, exchanges and bindings stay closed to it.
func (r *request) reachesEveryHost() bool {
	if r.route.tag == administrator {
		return true
	}
	if r.route.monitored {
		return r.may(monitoring.demand())
	}

	reads := r.Method == http.MethodGet || r.Method == http.MethodHead
	changesPolicy := r.route.tag == policymaker
	return (reads || changesPolicy) && r.may(administrator.demand())
}

// sees reports whether lists show the caller a virtual host with its objects and figures.
func (r *request) sees(host string) bool {
	return r.may(monitoring.demand()) || r.may(api.OnVirtualHost(auth.Read, host))
}
