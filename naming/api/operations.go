package api

import (
	"strings"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

const (
	route    = "/v1/naming"
	service  = route + "/services/{service}"
	instance = service + "/instances/{id}"
)

// The operations of programs that offer a service. Every node carries them out from its memory, also
// alone; those on persistent instances need a leader.
var (
	Register = operation.Call[RegisterRequest, Registered]{
		Name: "naming.register", Method: 0x0300, Effect: operation.Repeat, Route: "POST " + route + "/instances", Summary: "Register instances",
		Text: "Registering the same again changes nothing. The instances live as long as heartbeats come for their client.",
		Needs: func(r *RegisterRequest) []auth.Demand {
			out := make([]auth.Demand, 0, len(r.Instances))
			for i := range r.Instances {
				out = append(out, on(auth.Write, r.Instances[i].Area, r.Instances[i].Service)...)
			}
			return out
		},
	}
	Heartbeat = operation.Call[HeartbeatRequest, HeartbeatAnswer]{
		Name: "naming.heartbeat", Method: 0x0301, Effect: operation.Repeat, Route: "POST " + route + "/clients/{client}/heartbeat", Summary: "Keep the instances of a client alive",
		Text:  "Any node takes it. register_again (404): the node doesn't have one of the registrations, so register anew.",
		Needs: operation.Public[HeartbeatRequest], // it only keeps alive what somebody was allowed to register
	}
	Deregister = operation.Call[DeregisterRequest, Deregistered]{
		Name: "naming.deregister", Method: 0x0302, Effect: operation.Repeat, Status: 200, Route: "DELETE " + instance, Summary: "Deregister an instance",
		Needs: func(r *DeregisterRequest) []auth.Demand { return on(auth.Write, r.Area, r.Service) },
	}
	DeregisterClient = operation.Call[DeregisterClientRequest, Deregistered]{
		Name: "naming.client_deregister", Method: 0x0303, Effect: operation.Repeat, Status: 200, Route: "DELETE " + route + "/clients/{client}", Summary: "Deregister all instances of a client",
		Needs: operation.Public[DeregisterClientRequest], // the service asks for each instance
	}
	Report = operation.Call[ReportRequest, operation.Empty]{
		Name: "naming.report", Method: 0x0304, Effect: operation.Repeat, Route: "POST " + instance + "/report", Summary: "Report the result of a check",
		Text:  "For checks of the type ttl, which must be reported within their interval.",
		Needs: func(r *ReportRequest) []auth.Demand { return on(auth.Write, r.Area, r.Service) },
	}
)

// The operations of programs that look for a service.
var (
	Query = operation.Call[QueryRequest, Instances]{
		Name: "naming.query", Method: 0x0310, Route: "GET " + service + "/instances", Summary: "Find the instances of a service",
		Text:  "From this node's memory, also without a leader. A node that has no copy yet answers not_ready (503), never a shorter list.",
		Needs: func(r *QueryRequest) []auth.Demand { return on(auth.Read, r.Area, r.Service) },
	}
	Watch = operation.Stream[WatchRequest, Instances]{
		Name: "naming.watch", Method: 0x0311, Route: "GET " + service + "/instances", Summary: "Follow the instances of a service",
		Text:  "The whole list each time it has changed. Changes that come close together come as one.",
		Needs: func(r *WatchRequest) []auth.Demand { return on(auth.Read, r.Area, r.Service) },
	}
	QueryMany = operation.Call[ManyRequest, Many]{
		Name: "naming.query_many", Method: 0x0312, Effect: operation.Read, Route: "POST " + route + "/query", Summary: "Find the instances of several services",
		Needs: func(r *ManyRequest) []auth.Demand {
			out := make([]auth.Demand, 0, len(r.Services))
			for _, s := range r.Services {
				out = append(out, on(auth.Read, r.Area, s)...)
			}
			return out
		},
	}
	List = operation.Call[ListRequest, ServiceList]{
		Name: "naming.list", Method: 0x0313, Route: "GET " + route + "/services", Summary: "List services", Partial: true,
		Needs: func(r *ListRequest) []auth.Demand { return onAll(r.Area) },
	}
	WatchList = operation.Stream[WatchListRequest, ServiceList]{
		Name: "naming.list_watch", Method: 0x0316, Route: "GET " + route + "/services", Summary: "Follow the list of services",
		Text:  "The whole list each time that a service came, went or has other tags, at most once a second.",
		Needs: func(r *WatchListRequest) []auth.Demand { return onAll(r.Area) },
	}
	GetHistory = operation.Call[HistoryRequest, History]{
		Name: "naming.history", Method: 0x0314, Route: "GET " + service + "/history", Summary: "See why instances came and went",
		Needs: func(r *HistoryRequest) []auth.Demand { return on(auth.Read, r.Area, r.Service) },
	}
	ListSubscribers = operation.Call[SubscribersRequest, Subscribers]{
		Name: "naming.subscribers", Method: 0x0315, Route: "GET " + route + "/subscribers", Summary: "See who uses which service", Partial: true,
		Needs: func(r *SubscribersRequest) []auth.Demand {
			if r.Service == "" {
				return onAll("")
			}
			return on(auth.Read, "", r.Service)
		},
	}
)

// The operations of operators. They are replicated through the log.
var (
	SetService = operation.Call[SetServiceRequest, Defined]{
		Name: "naming.service_set", Method: 0x0320, Effect: operation.Write, Route: "PUT " + service, Summary: "Define a service",
		Text:  "A service needs no definition. One has its protection threshold, its default check, and what people want to know.",
		Needs: func(r *SetServiceRequest) []auth.Demand { return on(auth.Admin, r.Area, r.Service) },
	}
	DeleteService = operation.Call[DeleteServiceRequest, operation.Empty]{
		Name: "naming.service_delete", Method: 0x0321, Effect: operation.Write, Route: "DELETE " + service, Summary: "Drop the definition of a service",
		Text:  "Its instances stay.",
		Needs: func(r *DeleteServiceRequest) []auth.Demand { return on(auth.Admin, r.Area, r.Service) },
	}
	SetEdit = operation.Call[EditRequest, Edit]{
		Name: "naming.edit", Method: 0x0322, Effect: operation.Write, Route: "PUT " + instance + "/edit", Summary: "Decide about an instance",
		Text: "Weight, offline, drain, priority and metadata, instead of what the instance says. It outlives restarts and registrations, " +
			"and goes when it has matched nothing for 7 days.",
		Needs: func(r *EditRequest) []auth.Demand { return on(auth.Admin, r.Area, r.Service) },
	}
	DeleteEdit = operation.Call[UneditRequest, operation.Empty]{
		Name: "naming.unedit", Method: 0x0323, Effect: operation.Write, Route: "DELETE " + instance + "/edit", Summary: "Take a decision about an instance back",
		Needs: func(r *UneditRequest) []auth.Demand { return on(auth.Admin, r.Area, r.Service) },
	}
)

var services = auth.Resource{Service: "naming", Kind: "service"}

// on demands one service. Names differ in more than capital letters.
func on(a auth.Action, area, service string) []auth.Demand {
	r := services
	r.Name = ResourceOf(area, service)
	return []auth.Demand{{Action: a, Resource: r}}
}

// ResourceOf is what rules call a service.
func ResourceOf(area, service string) string {
	if area == "" {
		area = "default"
	}
	return area + "/" + strings.ToLower(service)
}

// onAll demands the services of an area, of all areas for "".
func onAll(area string) []auth.Demand {
	r := services
	if area != "" {
		r = r.StartingWith(area + "/")
	}
	return []auth.Demand{{Action: auth.Read, Resource: r}}
}
