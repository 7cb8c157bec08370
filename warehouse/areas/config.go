package areas

import "nekoq/services/errs"

// Config is the [areas] section.
type Config struct {
	MaxAreas    int `koanf:"max_areas" live:"true" doc:"Maximum number of areas. A top-level area with few descendants can still add some beyond it."`
	MaxWatchers int `koanf:"max_watchers" live:"true" doc:"Maximum concurrent watches of the area tree on this node. Further watches are rejected with 429, except those of a user who has few."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config { return Config{MaxAreas: 10_000, MaxWatchers: 100_000} }

// Validate returns an error for each invalid setting, with the field's path relative to the section.
func (c Config) Validate() []error {
	var problems errs.Limits
	problems.Number("max_areas", int64(c.MaxAreas), 1, 1_000_000, "")
	problems.Number("max_watchers", int64(c.MaxWatchers), 1, 10_000_000, "")
	return problems
}
