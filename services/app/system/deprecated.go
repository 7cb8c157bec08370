// Package system is the former import path of [nekoq/server/system].
//
// Deprecated: Use nekoq/server/system.
package system

import (
	"github.com/prometheus/client_golang/prometheus"

	"nekoq/server/system"
	"nekoq/services/clock"
)

// Deprecated: Use the types of the same names in nekoq/server/system.
type (
	Admission   = system.Admission
	Alone       = system.Alone
	Cluster     = system.Cluster
	Connections = system.Connections
	Deps        = system.Deps
	History     = system.History
	Service     = system.Service
	Store       = system.Store
)

// Deprecated: Use [system.New].
func New(d Deps) *Service {
	return system.New(d)
}

// Deprecated: Use [system.NewHistory].
func NewHistory(metrics prometheus.Gatherer, c clock.Clock) *History {
	return system.NewHistory(metrics, c)
}
