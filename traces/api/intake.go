package api

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// The operations of senders.
var (
	// Export is OTLP on the client port. Hosts may use it for their own apps.
	Export = operation.Call[ExportRequest, Exported]{
		Name: "traces.export", Method: 0x0a30, Effect: operation.Repeat, Summary: "Send spans or logs",
		NativeOnly: "over HTTP, OTLP has its own routes and formats",
		Needs:      func(r *ExportRequest) []auth.Demand { return need(auth.Write, r.Service) },
	}
	SetSampling = operation.Call[Sampling, Sampling]{
		Name: "traces.sampling_set", Method: 0x0a31, Effect: operation.Write,
		Route: "PUT " + route + "/sampling", Summary: "Set the sampling rate of a service",
		Needs: func(r *Sampling) []auth.Demand { return need(auth.Admin, r.Service) },
	}
	DeleteSampling = operation.Call[SamplingRequest, operation.Empty]{
		Name: "traces.sampling_delete", Method: 0x0a32, Effect: operation.Write,
		Route: "DELETE " + route + "/sampling", Summary: "Return a service to the default sampling rate",
		Needs: func(r *SamplingRequest) []auth.Demand { return need(auth.Admin, r.Service) },
	}
	ListSampling = operation.Call[operation.Empty, SamplingList]{
		Name: "traces.sampling_list", Method: 0x0a33, Route: "GET " + route + "/sampling", Summary: "List sampling rates", Partial: true,
		Needs: func(*operation.Empty) []auth.Demand { return need(auth.Read, "") },
	}
)

// RateHeader is the header of an OTLP response that has the sampling rate.
const RateHeader = "Nekoq-Sampling-Rate"

// MaxServiceBytes limits the name of a service.
const MaxServiceBytes = 256

// CheckService validates the name of a service.
func CheckService(field, name string) error {
	if name == "" || name == Other || len(name) > MaxServiceBytes || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
		return errs.Invalid(field, name, "1 to 256 bytes of UTF-8 without control characters, other than "+Other)
	}
	return nil
}

// ExportRequest carries OTLP requests in protobuf. Either may be empty; with neither, it only asks for the sampling rate.
type ExportRequest struct {
	Service string `json:"service" maxBytes:"256" doc:"Service that the data belongs to. It replaces the attribute service.name."`
	Traces  []byte `json:"traces,omitempty" maxBytes:"8388608" doc:"An ExportTraceServiceRequest."`
	Logs    []byte `json:"logs,omitempty" maxBytes:"8388608" doc:"An ExportLogsServiceRequest."`
}

// Exported is the response to Export.
type Exported struct {
	Rejected int64   `json:"rejected,omitempty" doc:"Number of spans and log records that were not accepted."`
	Reason   string  `json:"reason,omitempty" doc:"Why they were not accepted."`
	Rate     float64 `json:"rate" doc:"Sampling rate of the service."`
}

// SamplingRequest names a sampling rate.
type SamplingRequest struct {
	Service string `json:"service,omitempty" maxBytes:"256" doc:"Name of the service. Omit it for the default of all services."`
}

// Sampling is the share of traces that a service should record.
type Sampling struct {
	SamplingRequest
	Rate float64 `json:"rate" minimum:"0" maximum:"1" doc:"Probability with which a trace is recorded, from 0 to 1."`
	New  bool    `json:"new,omitempty" in:"query" writeOnly:"true" doc:"Fail if the service already has a rate."`
}

// SamplingList is the response to ListSampling.
type SamplingList struct {
	Default  float64    `json:"default" doc:"Rate of the services that are not listed."`
	Services []Sampling `json:"services" doc:"Services with a rate of their own, by name."`
	operation.Part
}
