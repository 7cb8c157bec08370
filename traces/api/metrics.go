package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

// The operations on span metrics.
var (
	ListServices = operation.Call[ServicesRequest, ServiceList]{
		Name: "traces.services", Method: 0x0a10, Effect: operation.ReadMuch, Route: "GET " + route + "/services",
		Summary: "List services with their requests, errors and latency", Partial: true,
		Needs: func(*ServicesRequest) []auth.Demand { return need(auth.Read, "") },
	}
	GetMetrics = operation.Call[MetricsRequest, Metrics]{
		Name: "traces.metrics", Method: 0x0a11, Effect: operation.ReadMuch,
		Route: "GET " + route + "/metrics", Summary: "Get the metrics of a service by time and by operation",
		Needs: func(r *MetricsRequest) []auth.Demand { return need(auth.Read, r.Service) },
	}
	GetMap = operation.Call[MapRequest, Map]{
		Name: "traces.map", Method: 0x0a12, Effect: operation.ReadMuch,
		Route: "GET " + route + "/map", Summary: "Get the calls between services", Partial: true,
		Needs: func(*MapRequest) []auth.Demand { return need(auth.Read, "") },
	}
)

// Figures summarise spans. Counts are weighted by the sampling that each span or its trace declares.
type Figures struct {
	Count  float64            `json:"count" doc:"Estimated number of spans."`
	Errors float64            `json:"errors" doc:"Estimated number of failed spans."`
	P50    operation.Duration `json:"p50" doc:"Median duration."`
	P95    operation.Duration `json:"p95" doc:"95th percentile of the duration."`
	P99    operation.Duration `json:"p99" doc:"99th percentile of the duration."`
}

// ServicesRequest lists services.
type ServicesRequest struct{ Period }

// ServiceList is the response to ListServices.
type ServiceList struct {
	Services []NamedFigures `json:"services" doc:"Services with spans or logs, by name. The figures are those of their requests: server, consumer and root spans, except waits for work. Client and producer spans without a parent count only for a service that has no other requests in the period."`
	Coverage
	operation.Part
}

// NamedFigures are the figures of a service or an operation.
type NamedFigures struct {
	Name string `json:"name" doc:"Name of the service or operation."`
	Figures
}

// The values of MetricsRequest.Step.
const (
	Minute = "minute"
	Hour   = "hour"
	Day    = "day"
)

// MetricsRequest selects the metrics of a service.
type MetricsRequest struct {
	Service   string `json:"service" maxBytes:"256" doc:"Name of the service."`
	Operation string `json:"operation,omitempty" maxBytes:"256" doc:"Name of the operation. By default, total and points cover the service's requests."`
	Step      string `json:"step,omitempty" enum:"minute,hour,day" doc:"Length of a point. Minutes are kept for 3 days, hours for 30 and days (UTC) for 300. By default the period decides."`
	Period
}

// Metrics is the response to GetMetrics.
type Metrics struct {
	Step       string         `json:"step" enum:"minute,hour,day" doc:"Length of a point."`
	Total      Figures        `json:"total" doc:"Figures of the whole period."`
	Points     []Point        `json:"points" doc:"Figures by time, oldest first. A step without spans has no point."`
	Operations []NamedFigures `json:"operations" doc:"Figures of each operation over the whole period, the most frequent first."`
	Coverage
}

// Point is the figures of one minute, hour or day.
type Point struct {
	Time time.Time `json:"time" doc:"Start of the step."`
	Figures
}

// MapRequest asks for the calls between services.
type MapRequest struct{ Period }

// Map is the response to GetMap.
type Map struct {
	Calls  []Call `json:"calls" doc:"Pairs of services of which one has called the other."`
	Traces int    `json:"traces" doc:"Number of traces in the sample from which the map is drawn."`
	Coverage
	operation.Part
}

// Call is an edge of the map.
type Call struct {
	From   string `json:"from" doc:"Calling service."`
	To     string `json:"to" doc:"Called service."`
	Count  int    `json:"count" doc:"Calls in the sample."`
	Errors int    `json:"errors" doc:"Failed calls in the sample."`
}
