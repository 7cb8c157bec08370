package pipelines

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"strings"

	"nekoq/internal/unexpanded"
	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/credential"
	"nekoq/pipelines/internal/table"
	"nekoq/services/errs"
	"nekoq/services/outgoing"
	"nekoq/services/record"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// purpose binds an encrypted credential to its pipeline and field.
func purpose(pipeline, field string) string { return "pipeline/" + pipeline + "/" + field }

func isSealed(value string) bool { return seal.MayHoldText([]byte(value)) }

// storedSpec decodes a definition, whose literal credentials stay encrypted.
func storedSpec(p *table.Pipeline) (*api.Spec, error) {
	spec := new(api.Spec)
	if err := json.Unmarshal(p.Spec, spec); err != nil {
		return nil, errs.Damaged("the definition of pipeline "+p.Name, "%v", err)
	}
	if hasImpliedAccept(p, spec) {
		spec.Accept = withDroppedPartitions(spec.Accept)
	}
	return spec, nil
}

// literals returns the literal credentials of a definition by field. The definition may be nil.
func literals(spec *api.Spec) map[string]string {
	values := map[string]string{}
	if spec != nil {
		for field, c := range spec.Credentials() {
			values[field] = c.Value
		}
	}
	return values
}

// checkExpanded rejects a new literal credential such as ${DB_PASSWORD}. old is decrypted, and nil for a new pipeline.
func checkExpanded(spec, old *api.Spec) error {
	before := literals(old)
	for field, c := range spec.Credentials() {
		if err := unexpanded.Check(field, c.Value, before[field]); err != nil {
			return err
		}
	}
	return nil
}

// unseal decrypts the literal credentials. Those that cannot be decrypted become Hidden.
func (s *Service) unseal(pipeline string, spec *api.Spec) (failure error) {
	for field, c := range spec.Credentials() {
		if !isSealed(c.Value) {
			continue
		}
		var err error
		if c.Value, err = s.deps.Keys.OpenText(purpose(pipeline, field), c.Value); err != nil {
			c.Value = outgoing.Hidden
			failure = errs.New(errs.FailedPrecond,
				"%s: cannot decrypt the credential: %s; install the key, or apply the pipeline again", field, errs.From(err).Message)
		}
	}
	return failure
}

// encodeSpec returns a definition as it is stored. Unchanged credentials keep the bytes that they have
// in the stored definition, which may be nil.
func (s *Service) encodeSpec(pipeline string, plain, stored *api.Spec) ([]byte, error) {
	spec, err := plain.Clone()
	if err != nil {
		return nil, err
	}

	before := literals(stored)
	for field, c := range spec.Credentials() {
		sealed, err := s.deps.Keys.SealText(purpose(pipeline, field), c.Value, before[field])
		switch {
		case err == nil:
			c.Value = sealed
		case !errors.Is(err, seal.ErrNoKey) || needsKey(field, c.Value):
			return nil, inField(field, err)
		}
	}
	return json.Marshal(spec)
}

// needsKey reports whether a cluster without a key must reject a credential. It stores what responses show anyway.
// It also stores a URL that is only declared secret, or a file that has applied before would now fail.
func needsKey(field, value string) bool {
	value = strings.TrimSuffix(value, outgoing.SecretFragment)
	return hide(field, value) != value || isSealed(value)
}

// inField attributes an error to a field of the definition.
func inField(field string, err error) error {
	e := errs.From(err)
	if e.Code == errs.Conflict {
		return err // its details tell the gate to repeat the request under changed permissions
	}
	return errs.New(e.Code, "%s: %s", field, e.Message).With(errs.Detail{Field: field}).Wrap(err)
}

// hideAll replaces the confidential parts of a definition's literal credentials.
func hideAll(spec *api.Spec) {
	for field, c := range spec.Credentials() {
		c.Value = hide(field, c.Value)
	}
}

func hide(field, value string) string {
	if credential.IsPublic(field, value) {
		return value
	}

	switch field {
	case "sink.http.url":
		return outgoing.RedactURL(value)
	case "source.postgres.url", "source.mysql.url", "sink.postgres.url", "sink.mysql.url":
		if u, ok := parseDatabaseURL(value); ok {
			return u.redacted()
		}
	}
	if value == "" {
		return ""
	}
	return outgoing.Hidden
}

// databaseURL is a URL cut into its parts, each with its delimiter. url.Parse rejects lists of hosts.
type databaseURL struct{ scheme, user, location, query string }

// parseDatabaseURL fails if it is unclear where the password ends.
func parseDatabaseURL(text string) (u databaseURL, ok bool) {
	scheme, rest, ok := strings.Cut(text, "://")
	at := strings.LastIndexByte(rest, '@') + 1
	u.scheme, u.user, u.location = scheme+"://", rest[:at], rest[at:]
	if i := strings.IndexAny(u.location, "?#"); i >= 0 {
		u.location, u.query = u.location[:i], u.location[i:]
	}
	return u, ok && !strings.ContainsAny(u.user, "/?#")
}

func (u databaseURL) redacted() string {
	if user, _, hasPassword := strings.Cut(u.user, ":"); hasPassword {
		u.user = user + ":" + outgoing.Hidden + "@"
	}
	return u.scheme + u.user + u.location + outgoing.RedactURL(u.query)
}

// restoreHidden puts the stored credentials in place of those that were sent back as a response showed
// them, and returns their fields. old is decrypted, and nil for a new pipeline.
func restoreHidden(spec, old *api.Spec) (restored []string, err error) {
	before := literals(old)
	for field, c := range spec.Credentials() {
		if !strings.Contains(c.Value, outgoing.Hidden) {
			continue
		}
		if c.Value != hide(field, before[field]) || before[field] == outgoing.Hidden {
			return nil, outgoing.ErrSecretNeeded(field, field)
		}
		c.Value, restored = before[field], append(restored, field)
	}

	for _, field := range restored {
		owner, now := destination(spec, field)
		if _, was := destination(old, field); !sameJSON(now, was) {
			return nil, outgoing.ErrSecretNeeded(field, owner)
		}
	}
	return restored, nil
}

// destination returns the part of a definition that decides who receives a credential, with its path.
func destination(spec *api.Spec, field string) (owner string, value any) {
	part, rest, _ := strings.Cut(field, ".")
	connector, _, _ := strings.Cut(rest, ".")
	owner = part + "." + connector

	switch owner {
	case "sink.http":
		routing := maps.Clone(spec.Sink.HTTP.Headers)
		maps.DeleteFunc(routing, func(name string, _ api.Credential) bool { return !outgoing.IsRoutingHeader(name) })
		return "sink.http.url", api.HTTPSink{URL: spec.Sink.HTTP.URL, Headers: routing}
	case "source.postgres", "source.mysql":
		d := spec.Source.Database()
		return owner, databaseServer(d.URL, d.TLS)
	case "sink.postgres", "sink.mysql":
		d := cmp.Or(spec.Sink.Postgres, spec.Sink.MySQL)
		return owner, databaseServer(d.URL, d.TLS)
	case "source.kafka":
		return owner, kafkaConnection(*spec.Source.Kafka)
	case "sink.kafka":
		return owner, kafkaConnection(*spec.Sink.Kafka)
	case "source.plugin":
		return owner, spec.Source.Plugin
	case "sink.plugin":
		return owner, spec.Sink.Plugin
	}
	for i := range spec.Steps {
		if part == fmt.Sprintf("steps[%d]", i) {
			return owner, spec.Steps[i].Plugin
		}
	}
	return owner, nil
}

// databaseServer returns what selects and authenticates a database. The client certificate does neither.
func databaseServer(url api.Credential, tls *api.DatabaseTLS) []*api.Credential {
	if tls == nil {
		return []*api.Credential{&url, nil}
	}
	return []*api.Credential{&url, tls.CA}
}

func kafkaConnection(k api.Kafka) api.Kafka {
	k.Topic = ""
	k.Compression = ""
	return k
}

// sameJSON compares values regardless of the spacing and the order of members in raw JSON.
func sameJSON(a, b any) bool {
	var trees [2]any
	for i, value := range []any{a, b} {
		text, err := json.Marshal(value)
		decoder := json.NewDecoder(strings.NewReader(string(text)))
		decoder.UseNumber()
		if err != nil || decoder.Decode(&trees[i]) != nil {
			return false
		}
	}
	return reflect.DeepEqual(trees[0], trees[1])
}

// Reseal yields the rows whose credentials an older cluster key encrypted, encrypted with the newest.
func (s *Service) Reseal(view *state.View, yield func(t state.TableID, key, renewed []byte) bool) error {
	var failure error
	err := table.Scan(view, "", func(e *table.Entry) bool {
		var changed bool
		if changed, failure = s.renew(&e.Pipeline); failure != nil {
			return false
		}
		return !changed || yield(table.Pipelines, []byte(e.Name), record.Encode(&e.Pipeline))
	})
	return errors.Join(err, failure)
}

func (s *Service) renew(p *table.Pipeline) (changed bool, err error) {
	spec, err := storedSpec(p)
	if err != nil {
		return false, err
	}
	for field, c := range spec.Credentials() {
		if !isSealed(c.Value) {
			continue
		}
		renewed, err := s.deps.Keys.RenewText(purpose(p.Name, field), c.Value)
		if err != nil {
			return false, err
		}
		changed, c.Value = changed || renewed != c.Value, renewed
	}
	p.Spec, err = json.Marshal(spec)
	return changed, err
}
