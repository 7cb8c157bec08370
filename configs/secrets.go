package configs

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"nekoq/internal/unexpanded"
	"nekoq/services/errs"
)

// CheckSecrets rejects a secret that is a variable, such as "${SMTP_PASSWORD}", unless it has the same value in
// running. That is nil for a node that has never started.
//
// This is no part of Validate, because a node that has run with such a secret must start again.
func (c *Config) CheckSecrets(running *Config) error {
	var accepted map[string]string
	if running != nil {
		accepted = running.unexpandedSecrets()
	}

	secrets := c.unexpandedSecrets()
	for _, key := range slices.Sorted(maps.Keys(secrets)) {
		if secrets[key] != accepted[key] {
			return errs.New(errs.InvalidArgument, "%s", describeUnexpanded(key)).With(errs.Detail{Field: key})
		}
	}
	return nil
}

// unexpandedSecrets returns the secrets that are variables, by key.
func (c *Config) unexpandedSecrets() map[string]string {
	secrets := map[string]string{}
	for key, f := range fieldsByKey {
		if !f.secret {
			continue
		}
		if value := reflect.ValueOf(c).Elem().FieldByIndex(f.index).String(); unexpanded.Is(value) {
			secrets[key] = value
		}
	}
	return secrets
}

func describeUnexpanded(key string) string {
	variable := EnvPrefix + strings.ToUpper(strings.ReplaceAll(key, ".", "__"))
	return key + ": " + unexpanded.Problem + "; give the secret itself, here or in the environment variable " + variable
}
