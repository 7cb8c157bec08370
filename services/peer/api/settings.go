package api

import (
	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// GetSettings returns a node's effective settings.
var GetSettings = operation.Call[NodeRequest, Settings]{
	Name: "system.settings", Method: wire.MethodSettings, Route: "GET /v1/system/settings", InMaintenance: true,
	Summary: "List a node's effective settings and their origins", Text: "Secrets are hidden.",
	Needs: operation.OnSystem[NodeRequest](auth.Read, "settings"),
}

// Setting is one key of the configuration.
type Setting struct {
	Key     string `json:"key" doc:"Setting name, such as http.listen."`
	Value   string `json:"value" doc:"Effective value, in TOML syntax."`
	Default string `json:"default" doc:"Default value of the setting."`
	Origin  string `json:"origin" enum:"default,file,environment,flag,derived" doc:"Where the value came from. derived means computed from other settings, or set by the application that embeds the server."`
	Source  string `json:"source,omitempty" doc:"Name of the file, environment variable or flag that set the value."`
	Live    bool   `json:"live" doc:"Whether SIGHUP reloads the setting; otherwise a change needs a restart."`
	Text    string `json:"text" doc:"Description of the setting."`
}

// Settings lists all settings, in the order of the documentation.
type Settings struct {
	Settings []Setting `json:"settings" doc:"All settings."`
}
