package syntax

import (
	"github.com/spf13/pflag"

	"nekoq/services/errs"
)

// Destination points to the fields of an alert that the flags --url, --topic, --email and --secret set.
type Destination struct{ URL, Topic, Email, Secret *string }

// Keep completes d from the stored alert, whose URL and secret are redacted. An alert has one destination, so a flag
// that names one replaces the stored one. A new URL needs the signing key again: the server keeps a key only
// for the URL that it was given with, and dropping it would leave the requests unsigned.
func (d Destination) Keep(flags *pflag.FlagSet, stored Destination) error {
	if *d.URL == "" && *d.Topic == "" && *d.Email == "" {
		Keep(flags, "url", d.URL, *stored.URL)
		Keep(flags, "topic", d.Topic, *stored.Topic)
		Keep(flags, "email", d.Email, *stored.Email)
	}
	if *d.URL == "" || flags.Changed("secret") {
		return nil
	}

	if *stored.Secret != "" && *d.URL != *stored.URL {
		return errs.New(errs.InvalidArgument,
			`--url: the URL is new or has secret parts, so it needs the signing key again; pass --secret, or --secret "" for unsigned requests`)
	}
	*d.Secret = *stored.Secret
	return nil
}
