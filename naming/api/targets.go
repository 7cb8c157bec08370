package api

import (
	"nekoq/services/auth"
	"nekoq/services/operation"
)

// GetTargets lists instances for Prometheus HTTP service discovery (http_sd). Over HTTP, package
// naming/rest returns the bare list of target groups.
var GetTargets = operation.Call[TargetsRequest, Targets]{
	Name: "naming.targets", Method: 0x0330, Effect: operation.ReadMuch,
	Route: "GET " + route + "/prometheus", Summary: "List instances as Prometheus targets",
	Text: "For http_sd_configs: one target group per instance, including unhealthy ones. Labels start with __meta_nekoq_. " +
		"A node that has not loaded the registry yet returns not_ready (503), and Prometheus keeps its current targets.",
	Needs: func(r *TargetsRequest) []auth.Demand {
		if len(r.Services) == 0 {
			return onAllServices(r.Area)
		}
		return onReadServices(r.Area, r.Services)
	},
}

// TargetsRequest selects the instances to return as Prometheus targets.
type TargetsRequest struct {
	Services []string `json:"service,omitempty" maxCount:"1000" maxBytes:"255" doc:"Service name; may be repeated. Default: all services."`
	Area     string   `json:"area,omitempty" maxBytes:"128" doc:"Area to search. If it has no instances, the nearest ancestor that has some is used. Default: the area named default, or all areas if service is not set."`
	Tags     []string `json:"tag,omitempty" maxCount:"256" maxBytes:"1024" doc:"Return only instances with all of these tags."`
	Port     string   `json:"port,omitempty" maxBytes:"1024" doc:"Name of the port to scrape. Default: the port named metrics if the instance has one, otherwise its main port."`
}

// Targets holds Prometheus target groups, sorted by service, area and instance ID.
type Targets struct {
	Groups []TargetGroup `json:"groups" doc:"Target groups, one per instance."`
}

// TargetGroup is one instance in the http_sd format.
type TargetGroup struct {
	Targets []string          `json:"targets" doc:"Address and port of the instance."`
	Labels  map[string]string `json:"labels" doc:"Attributes of the instance, as labels that start with __meta_nekoq_."`
}
