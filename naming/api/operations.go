package api

import (
	"cmp"
	"strings"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

const (
	route    = "/v1/naming"
	service  = route + "/services/{service}"
	instance = service + "/instances/{id}"
)

// The operations for service providers. Any node serves them from memory, even when it is cut off from
// the cluster. Only changes to persistent instances need a leader.
var (
	Register = operation.Call[RegisterRequest, Registered]{
		Name: "naming.register", Method: 0x0300, Effect: operation.Repeat, Route: "POST " + route + "/instances", Summary: "Register instances",
		Text: "Idempotent. The instances stay registered as long as their client sends heartbeats.",
		Needs: func(r *RegisterRequest) []auth.Demand {
			needs := make([]auth.Demand, 0, len(r.Instances))
			for i := range r.Instances {
				needs = append(needs, onService(auth.Write, r.Instances[i].Area, r.Instances[i].Service)...)
			}
			return needs
		},
	}
	Heartbeat = operation.Call[HeartbeatRequest, HeartbeatAnswer]{
		Name: "naming.heartbeat", Method: 0x0301, Effect: operation.Repeat, InMaintenance: true,
		Route: "POST " + route + "/clients/{client}/heartbeat", Summary: "Send a heartbeat for a client's instances",
		Text:  "Any node accepts heartbeats. If the response is register_again (404), the node is missing one of the registrations: register again.",
		Needs: operation.LoggedIn[HeartbeatRequest], // the handler checks the permission for the client's services
	}
	Deregister = operation.Call[DeregisterRequest, Deregistered]{
		Name: "naming.deregister", Method: 0x0302, Effect: operation.Repeat, InMaintenance: true,
		Status: 200, Route: "DELETE " + instance, Summary: "Deregister an instance",
		Needs: func(r *DeregisterRequest) []auth.Demand { return onService(auth.Write, r.Area, r.Service) },
	}
	DeregisterClient = operation.Call[DeregisterClientRequest, Deregistered]{
		Name: "naming.client_deregister", Method: 0x0303, Effect: operation.Repeat, Status: 200, InMaintenance: true,
		Route: "DELETE " + route + "/clients/{client}", Summary: "Deregister all instances of a client",
		Needs: operation.LoggedIn[DeregisterClientRequest], // the handler checks the permission for each instance
	}
	Report = operation.Call[ReportRequest, operation.Empty]{
		Name: "naming.report", Method: 0x0304, Effect: operation.Repeat, InMaintenance: true,
		Route: "POST " + instance + "/report", Summary: "Report the result of a health check",
		Text:  "For ttl checks, which must be reported within their interval.",
		Needs: func(r *ReportRequest) []auth.Demand { return onService(auth.Write, r.Area, r.Service) },
	}
)

// The operations for service consumers.
var (
	Query = operation.Call[QueryRequest, Instances]{
		Name: "naming.query", Method: 0x0310, Route: "GET " + service + "/instances", Summary: "Find the instances of a service",
		Text:  "Served from this node's memory, even without a leader. A node that has not loaded the registry yet returns not_ready (503), never an incomplete list.",
		Needs: func(r *QueryRequest) []auth.Demand { return onService(auth.Read, r.Area, r.Service) },
	}
	Watch = operation.Stream[WatchRequest, Instances]{
		Name: "naming.watch", Method: 0x0311, Route: "GET " + service + "/instances", Summary: "Watch the instances of a service", IsWatch: true,
		Text:  "Sends the whole list after each change. Changes in quick succession are combined.",
		Needs: func(r *WatchRequest) []auth.Demand { return onService(auth.Read, r.Area, r.Service) },
	}
	QueryMany = operation.Call[ManyRequest, Many]{
		Name: "naming.query_many", Method: 0x0312, Effect: operation.Read,
		Route: "POST " + route + "/query", Summary: "Find the instances of several services",
		Needs: func(r *ManyRequest) []auth.Demand { return onReadServices(r.Area, r.Services) },
	}
	List = operation.Call[ListRequest, ServiceList]{
		Name: "naming.list", Method: 0x0313, Route: "GET " + route + "/services", Summary: "List services", Partial: true,
		Needs: func(r *ListRequest) []auth.Demand { return onAllServices(r.Area) },
	}
	WatchList = operation.Stream[WatchListRequest, ServiceList]{
		Name: "naming.list_watch", Method: 0x0316, Route: "GET " + route + "/services", Summary: "Watch the list of services", IsWatch: true,
		Text:  "Sends the whole list when a service is added or removed or its tags change, at most once per second.",
		Needs: func(r *WatchListRequest) []auth.Demand { return onAllServices(r.Area) },
	}
	GetHistory = operation.Call[HistoryRequest, History]{
		Name: "naming.history", Method: 0x0314, Route: "GET " + service + "/history", Summary: "Get the status history of a service's instances",
		Needs: func(r *HistoryRequest) []auth.Demand { return onService(auth.Read, r.Area, r.Service) },
	}
	ListSubscribers = operation.Call[SubscribersRequest, Subscribers]{
		Name: "naming.subscribers", Method: 0x0315, Route: "GET " + route + "/subscribers",
		Summary: "List the subscribers of services", Partial: true,
		Needs: func(r *SubscribersRequest) []auth.Demand {
			if r.Service == "" {
				return onAllServices("")
			}
			return onService(auth.Read, "", r.Service)
		},
	}
)

// The administrative operations. Their changes are replicated through the Raft log.
var (
	SetService = operation.Call[SetServiceRequest, Defined]{
		Name: "naming.service_set", Method: 0x0320, Effect: operation.Write, Route: "PUT " + service, Summary: "Define a service",
		Text:  "A definition is optional. It sets the service's protection threshold, default health check, owner and description.",
		Needs: func(r *SetServiceRequest) []auth.Demand { return onService(auth.Admin, r.Area, r.Service) },
	}
	DeleteService = operation.Call[DeleteServiceRequest, operation.Empty]{
		Name: "naming.service_delete", Method: 0x0321, Effect: operation.Write,
		Route: "DELETE " + service, Summary: "Delete a service definition",
		Text:  "The service's instances are kept.",
		Needs: func(r *DeleteServiceRequest) []auth.Demand { return onService(auth.Admin, r.Area, r.Service) },
	}
	SetEdit = operation.Call[EditRequest, Edit]{
		Name: "naming.edit", Method: 0x0322, Effect: operation.Write,
		Route: "PUT " + instance + "/edit", Summary: "Set an operator override for an instance",
		Text: "Overrides the registered weight and metadata, and sets offline, drain and priority. An override survives restarts and re-registration, " +
			"and is removed after it has matched no instance for 7 days.",
		Needs: func(r *EditRequest) []auth.Demand { return onService(auth.Admin, r.Area, r.Service) },
	}
	DeleteEdit = operation.Call[UneditRequest, operation.Empty]{
		Name: "naming.unedit", Method: 0x0323, Effect: operation.Write,
		Route: "DELETE " + instance + "/edit", Summary: "Remove the operator override of an instance",
		Needs: func(r *UneditRequest) []auth.Demand { return onService(auth.Admin, r.Area, r.Service) },
	}
)

var allServices = auth.Resource{Service: "naming", Kind: "service"}

// onService returns the permission required for an action on one service.
func onService(a auth.Action, area, service string) []auth.Demand {
	r := allServices
	r.Name = ResourceOf(area, service)
	return []auth.Demand{{Action: a, Resource: r}}
}

// ResourceOf returns the name of a service in access rules: area/service. The service name is
// lower-cased, because it is case-insensitive.
func ResourceOf(area, service string) string {
	area = cmp.Or(area, "default")
	return area + "/" + strings.ToLower(service)
}

// onAllServices returns the permission required to read all services of an area, or of all areas if area is empty.
func onAllServices(area string) []auth.Demand {
	r := allServices
	if area != "" {
		r = r.StartingWith(area + "/")
	}
	return []auth.Demand{{Action: auth.Read, Resource: r}}
}

func onReadServices(area string, services []string) []auth.Demand {
	needs := make([]auth.Demand, 0, len(services))
	for _, s := range services {
		needs = append(needs, onService(auth.Read, area, s)...)
	}
	return needs
}
