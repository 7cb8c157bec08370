package broker

import "nekoq/mq/broker/settings"

// The sections of the settings.
type (
	Config    = settings.Config
	Port      = settings.Port
	WebSocket = settings.WebSocket
)
