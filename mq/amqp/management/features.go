package management

var featureRoutes = []route{
	{pattern: "GET feature-flags", tag: management, handle: listFeatureFlags},
}

// featureFlags are those of RabbitMQ's flags whose features NekoQ has. A client relies on each one that it finds, so
// stream_queue is absent, although NServiceBus asks for it.
var featureFlags = []struct{ name, description string }{
	{"implicit_default_bindings", "The default exchange has a binding for each queue"},
	{"maintenance_mode_status", "A node shows whether it is in maintenance"},
	{"quorum_queue", "Queues can have the type quorum"},
	{"virtual_host_metadata", "Virtual hosts have a description and tags"},
}

func listFeatureFlags(*request) (any, error) {
	var items []object
	for _, flag := range featureFlags {
		items = append(items, object{"name": flag.name, "desc": flag.description, "state": "enabled", "stability": "required"})
	}
	return items, nil
}
