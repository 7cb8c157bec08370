// Package consul is the former import path of [nekoq/server/consul].
//
// Deprecated: Use nekoq/server/consul.
package consul

import (
	"nekoq/server/consul"
	"nekoq/services/auth"
)

// Deprecated: Use [consul.AgentHeader].
const AgentHeader = consul.AgentHeader

// Deprecated: Use the types of the same names in nekoq/server/consul.
type (
	Config = consul.Config
	Deps   = consul.Deps
	Door   = consul.Door
	Member = consul.Member
)

// Deprecated: Use [consul.DefaultConfig].
func DefaultConfig() Config {
	return consul.DefaultConfig()
}

// Deprecated: Use [consul.New].
func New(d Deps, cfg Config) (*Door, error) {
	return consul.New(d, cfg)
}

// Deprecated: Use [consul.ResourceToAuthorize].
func JudgedAs(r auth.Resource) auth.Resource {
	return consul.ResourceToAuthorize(r)
}
