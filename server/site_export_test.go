package server

import (
	"nekoq/internal/backup/site"
	"nekoq/services/state"
)

// Site returns the guard of the cluster's mode.
func (a *App) Site() *site.Guard { return a.node.site }

// BuiltInRegistry returns the tables and commands with which a test can open a node's state file.
func BuiltInRegistry() *state.Registry { return newRegistry(services) }
