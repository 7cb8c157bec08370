package broker

import "nekoq/mq/broker/settings"

// The sections of the settings.
type (
	Config    = settings.Config
	Routes    = settings.Routes
	Port      = settings.Port
	WebSocket = settings.WebSocket
)

// DefaultConfig returns the default settings.
func DefaultConfig() Config { return settings.DefaultConfig() }
