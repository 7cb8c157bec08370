package scheduling

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"

	"nekoq/internal/sealed"
	"nekoq/internal/unexpanded"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/outgoing"
	"nekoq/services/record"
	"nekoq/services/seal"
	"nekoq/services/state"
)

const hidden = outgoing.Hidden

// mapSecrets returns a copy of spec in which transform has replaced each value that is stored encrypted.
// The name passed to transform is "secret", "header NAME" or "env NAME".
func mapSecrets(spec *api.JobSpec, transform func(name, text string) (string, error)) (*api.JobSpec, error) {
	var err error
	mapOne := func(name, text string) string {
		if text != "" && err == nil {
			text, err = transform(name, text)
		}
		return text
	}
	mapNamed := func(kind string, all map[string]string) map[string]string {
		out := maps.Clone(all)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if outgoing.IsSecretName(name) {
				out[name] = mapOne(kind+" "+name, all[name])
			}
		}
		return out
	}

	changed := *spec
	if spec.Target.HTTP != nil {
		target := *spec.Target.HTTP
		target.Secret, target.Headers = mapOne("secret", target.Secret), mapNamed("header", target.Headers)
		changed.Target.HTTP = &target
	}
	if spec.Target.Command != nil {
		target := *spec.Target.Command
		target.Env = mapNamed("env", target.Env)
		changed.Target.Command = &target
	}
	return &changed, err
}

// mapSealed is mapSecrets for the fields of package sealed, which stay plain text in a cluster without a key:
// "url", the "message header NAME" with a secret, and each "header NAME" or "env NAME" that is declared secret.
func mapSealed(spec *api.JobSpec, transform func(name, text string) (string, error)) (_ *api.JobSpec, err error) {
	declared := namedValuesOf(spec).secrets()
	isOnlyDeclared := func(name string) bool { return slices.Contains(declared, name) && !outgoing.IsSecretName(name) }
	mapNamed := func(kind string, all map[string]string, isSealed func(name string) bool) map[string]string {
		out := maps.Clone(all)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if err == nil && all[name] != "" && isSealed(name) {
				out[name], err = transform(kind+" "+name, all[name])
			}
		}
		return out
	}

	changed := *spec
	switch t := &changed.Target; {
	case t.HTTP != nil:
		t.HTTP = new(*t.HTTP)
		t.HTTP.URL, err = transform("url", t.HTTP.URL)
		t.HTTP.Headers = mapNamed("header", t.HTTP.Headers, isOnlyDeclared)
	case t.Message != nil:
		t.Message = new(*t.Message)
		t.Message.Headers = mapNamed("message header", t.Message.Headers, declared.Covers)
	case t.Command != nil:
		t.Command = new(*t.Command)
		t.Command.Env = mapNamed("env", t.Command.Env, isOnlyDeclared)
	}
	return &changed, err
}

// encrypterOf returns the method that encrypts a field of mapSealed.
func encrypterOf(s sealed.Sealer, name string) func(purpose, plain, old string) (string, error) {
	if name == "url" {
		return s.URL
	}
	return s.Text
}

// secretPurpose returns the encryption context that binds a secret to its job and field.
func secretPurpose(area, job, name string) string { return "job/" + area + "/" + job + "/" + name }

// isSecretAdmin reports whether the caller administers the secrets of an area. Only such a caller may
// learn that a secret it sends equals the stored one, or redirect secrets with the parameters of a run.
func (s *Service) isSecretAdmin(ctx context.Context, area string) bool {
	secrets := auth.Resource{Service: "warehouse", Kind: "secret"}.StartingWith(area + "/")
	return auth.May(auth.Unconfirmed(ctx), s.auth, []auth.Demand{{Action: auth.Admin, Resource: secrets}})
}

// encodeSpec returns the stored form of a definition. New secrets are encrypted, and each placeholder
// (hidden) is replaced by the stored secret.
func (s *Service) encodeSpec(ctx context.Context, r state.Reader, area, job string, spec *api.JobSpec) ([]byte, error) {
	before, stored, err := newestSpec(r, area, job)
	if err != nil {
		return nil, err
	}
	if !hasSecrets(spec) {
		return marshalSpec(spec, before)
	}

	isAdmin := s.isSecretAdmin(ctx, area)
	sendsSecrets := !reflect.DeepEqual(spec, hideSecrets(spec))
	encrypted := secretTexts(stored)
	opened, err := mapSealed(stored, func(name, text string) (string, error) {
		encrypted[name] = text
		return sealed.Open(s.keys, secretPurpose(area, job, name), text)
	})
	if err != nil && firstHidden(spec) != "" { // secrets whose key is lost can still be replaced
		return nil, err
	}
	if spec, err = restoreSealed(spec, opened, isAdmin); err != nil {
		return nil, err
	}

	sealer := sealed.Sealer{Keys: s.keys}
	spec, err = mapSealed(spec, func(name, text string) (string, error) {
		return encrypterOf(sealer, name)(secretPurpose(area, job, name), text, encrypted[name])
	})
	if err != nil {
		return nil, err
	}
	spec, err = mapSecrets(spec, func(name, text string) (string, error) {
		switch {
		case text == hidden && encrypted[name] == "":
			return "", outgoing.ErrSecretNeeded(name, name)
		case text == hidden:
			return encrypted[name], nil
		case isAdmin:
			return s.keys.SealText(secretPurpose(area, job, name), text, encrypted[name])
		}
		return s.keys.SealText(secretPurpose(area, job, name), text, "")
	})
	if err != nil {
		return nil, err
	}
	encoded, err := marshalSpec(spec, before)

	// The applier compares bytes, and the result "unchanged" would confirm a guessed secret. A trailing
	// space makes a correct guess count as a change too.
	isSame := bytes.Equal(encoded, bytes.TrimSpace(before))
	switch {
	case isSame && (isAdmin || !sendsSecrets):
		return bytes.Clone(before), err
	case bytes.Equal(encoded, before):
		return append(encoded, ' '), err
	}
	return encoded, err
}

// restoreSealed checks that hidden secrets keep their destination, and puts back the fields of mapSealed,
// which are decrypted in stored.
func restoreSealed(spec, stored *api.JobSpec, isAdmin bool) (*api.JobSpec, error) {
	field := firstHidden(spec)
	if field == "" {
		return spec, nil
	}

	// Compare with the redacted definition, because comparing with the stored secrets would confirm a guess.
	sent, prev := spec, hideSecrets(stored)
	if isAdmin && (spec.Target.HTTP == nil || (stored.Target.HTTP != nil && spec.Target.HTTP.URL == stored.Target.HTTP.URL)) {
		sent = hideSecrets(spec)
	}
	if changed := changedDestination(prev, sent); changed != "" {
		return nil, outgoing.ErrSecretNeeded(field, changed)
	}

	storedValues := namedValuesOf(stored).values
	return mapSealed(spec, func(name, text string) (string, error) {
		name = strings.TrimPrefix(name, "message ")
		_, key, _ := strings.Cut(name, " ")
		switch {
		case name == "url":
			return stored.Target.HTTP.URL, nil
		case text != hidden:
			return text, nil
		case storedValues[key] == "":
			return "", outgoing.ErrSecretNeeded(name, name)
		}
		return storedValues[key], nil
	})
}

// checkExpanded rejects a new secret such as ${API_TOKEN}.
func (s *Service) checkExpanded(r state.Reader, area, job string, spec *api.JobSpec) error {
	variables := unexpandedSecrets(spec)
	if len(variables) == 0 {
		return nil
	}
	before, _, err := newestSpec(r, area, job)
	if err != nil {
		return err
	}

	// The secrets of a new job, and those whose key is lost, count as new.
	var accepted map[string]string
	if stored, err := decryptSpec(s.keys, area, job, before); err == nil {
		accepted = unexpandedSecrets(stored)
	}
	for _, field := range slices.Sorted(maps.Keys(variables)) {
		if variables[field] != accepted[field] {
			return unexpanded.Error(field)
		}
	}
	return nil
}

// unexpandedSecrets returns the secrets of a decrypted definition that are variables, by field.
func unexpandedSecrets(spec *api.JobSpec) map[string]string {
	variables := map[string]string{}
	if t := spec.Target.HTTP; t != nil {
		if unexpanded.IsInTemplate(t.URL) {
			variables["target.http.url"] = t.URL
		}
		if unexpanded.Is(t.Secret) {
			variables["target.http.secret"] = t.Secret
		}
	}

	named := namedValuesOf(spec)
	for name, value := range named.values {
		if unexpanded.IsInTemplate(value) && named.secrets().Covers(name) {
			variables[named.field+"."+name] = value
		}
	}
	return variables
}

// newestSpec returns a job's newest definition, both encoded and decoded. It is empty if the job does not exist.
func newestSpec(r state.Reader, area, name string) ([]byte, *api.JobSpec, error) {
	job, ok := table.FindJob(r, area, name)
	if !ok {
		return nil, &api.JobSpec{}, nil
	}
	newest, spec, err := readSpec(r, job, 1<<31)
	return newest.Definition, spec, err
}

// secretTexts returns the texts of a definition that are stored encrypted, by their names.
func secretTexts(spec *api.JobSpec) map[string]string {
	texts := map[string]string{}
	_, _ = mapSecrets(spec, func(name, text string) (string, error) {
		texts[name] = text
		return text, nil
	})
	return texts
}

// hideSecrets returns a definition as responses show it.
func hideSecrets(spec *api.JobSpec) *api.JobSpec {
	redacted, _ := mapSecrets(spec, func(string, string) (string, error) { return hidden, nil })
	redacted, _ = mapSealed(redacted, func(name, text string) (string, error) {
		if name == "url" {
			return sealed.RedactURL(text), nil
		}
		return hidden, nil
	})
	return redacted
}

func hasSecrets(spec *api.JobSpec) bool { return firstHidden(hideSecrets(spec)) != "" }

// firstHidden returns the name of the first field that contains the placeholder for a secret, or "".
func firstHidden(spec *api.JobSpec) string {
	if t := spec.Target.HTTP; t != nil && strings.Contains(t.URL, hidden) {
		return "target.http.url"
	}

	texts := secretTexts(spec)
	_, _ = mapSealed(spec, func(name, text string) (string, error) {
		texts[strings.TrimPrefix(name, "message ")] = text
		return text, nil
	})
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		if texts[name] == hidden {
			return name
		}
	}
	return ""
}

// decryptSpec decodes a stored definition and decrypts its secrets.
func decryptSpec(keys *seal.Keyring, area, job string, definition []byte) (*api.JobSpec, error) {
	spec, err := decodeSpec(definition)
	if err != nil {
		return nil, err
	}
	spec, err = mapSecrets(spec, func(name, text string) (string, error) { return keys.OpenText(secretPurpose(area, job, name), text) })
	if err == nil {
		spec, err = mapSealed(spec, func(name, text string) (string, error) {
			return sealed.Open(keys, secretPurpose(area, job, name), text)
		})
	}
	if err != nil {
		e := errs.From(err)
		return nil, errs.New(e.Code, "cannot decrypt the secrets of job %s/%s: %s", area, job, e.Message).Wrap(err)
	}
	return spec, nil
}

// decodeRedactedSpec decodes a stored definition for a response, with its secrets hidden.
func decodeRedactedSpec(definition []byte) (*api.JobSpec, error) {
	spec, err := decodeSpec(definition)
	if err != nil {
		return nil, err
	}
	return hideSecrets(spec), nil
}

func alarmPurpose(name string) string    { return "alarm/" + name }
func alarmURLPurpose(name string) string { return "alarm/" + name + "/url" }

// Reseal supports key rotation. It yields each row that has secrets under an older key or in plain text,
// encrypted with the current key.
func (s *Service) Reseal(v *state.View, yield func(t state.TableID, key, renewed []byte) bool) error {
	sealer := sealed.Sealer{Keys: s.keys}
	more, err := true, error(nil)
	scanErr := table.ScanVersions(v, func(key []byte, head *table.Head, version *table.Version) bool {
		var changed bool
		if changed, err = reencryptVersion(sealer, head, version); changed && err == nil {
			more = yield(table.Versions, key, record.Encode(version))
		}
		return more && err == nil
	})
	if err = errors.Join(err, scanErr); err != nil || !more {
		return err
	}

	scanErr = table.EachNamed(v, table.Alarms, func(alarm *table.Alarm) {
		encrypted, e := s.keys.RenewText(alarmPurpose(alarm.Name), alarm.Secret)
		url, urlErr := sealer.Renew(alarmURLPurpose(alarm.Name), alarm.URL, sealer.URL)
		err = errors.Join(err, e, urlErr)
		if err != nil || !more || (encrypted == alarm.Secret && url == alarm.URL) {
			return
		}
		alarm.Secret, alarm.URL = encrypted, url
		more = yield(table.Alarms, []byte(alarm.Name), record.Encode(alarm))
	})
	return errors.Join(err, scanErr)
}

// reencryptVersion encrypts the secrets of a version with the current key, in place, and reports whether any has changed.
func reencryptVersion(sealer sealed.Sealer, head *table.Head, version *table.Version) (changed bool, err error) {
	old, err := decodeSpec(version.Definition)
	if err != nil {
		return false, err
	}

	purpose := func(name string) string { return secretPurpose(head.Area, head.Name, name) }
	spec, err := mapSecrets(old, func(name, text string) (string, error) { return sealer.Keys.RenewText(purpose(name), text) })
	if err == nil {
		spec, err = mapSealed(spec, func(name, text string) (string, error) {
			return sealer.Renew(purpose(name), text, encrypterOf(sealer, name))
		})
	}
	if err != nil || reflect.DeepEqual(spec, old) {
		return false, err
	}
	version.Definition, err = marshalSpec(spec, version.Definition)
	return true, err
}
