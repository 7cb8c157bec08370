package api

// ValidateRequest checks whether content could be published. If Area and Group are omitted, Key is
// optional and only the syntax of the content type is checked.
type ValidateRequest struct {
	Area  string `json:"area,omitempty" maxBytes:"128" doc:"Name of the area."`
	Group string `json:"group,omitempty" maxBytes:"128" doc:"Name of the group."`
	Key   string `json:"key,omitempty" maxBytes:"256" doc:"Key of the item. Its extension determines the content type if none is given or stored."`
	Type  string `json:"content_type,omitempty" enum:"text,json,yaml,toml,properties" doc:"Content type. Defaults to the item's current type, or else to the type that the key's extension implies."`
	Bytes Bytes  `json:"content,omitzero" maxBytes:"10485760" setting:"config.max_content_bytes" doc:"Content to validate."`
	Which string `json:"which,omitempty" maxBytes:"256" doc:"Validate stored content instead of submitted content: release, draft, scheduled, gray:NAME or a release number."`
}

// Validity is the response to a [ValidateRequest].
type Validity struct {
	Valid           bool     `json:"valid" doc:"Whether the content could be published."`
	Type            string   `json:"content_type" doc:"Content type used for validation."`
	Secret          bool     `json:"secret,omitempty" doc:"For submitted content: whether it would be secret if it were published without the field secret."`
	Error           string   `json:"error,omitempty" doc:"Validation error, with its position."`
	BreaksDependant bool     `json:"breaks_dependant,omitempty" doc:"Whether the error is about a reference, or about an item that refers to this one. The content can then still be saved as a draft, or published with force."`
	Problems        []string `json:"problems,omitempty" doc:"Warnings about references, such as one that resolves only in other areas. They do not prevent publishing."`
	Resolved        Bytes    `json:"resolved,omitzero" doc:"For content with references: the content that a client in the item's area would receive."`
}
