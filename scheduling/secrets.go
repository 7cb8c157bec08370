package scheduling

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"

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

// changeSecrets gives a definition whose secret texts are what change makes of them; the one that it
// is made of stays as it is. A text is called secret, header NAME or env NAME.
func changeSecrets(spec *api.JobSpec, change func(name, text string) (string, error)) (*api.JobSpec, error) {
	var err error
	one := func(name, text string) string {
		if text != "" && err == nil {
			text, err = change(name, text)
		}
		return text
	}
	some := func(kind string, all map[string]string) map[string]string {
		out := maps.Clone(all)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if outgoing.IsSecretName(name) {
				out[name] = one(kind+" "+name, all[name])
			}
		}
		return out
	}

	changed := *spec
	if spec.Target.HTTP != nil {
		target := *spec.Target.HTTP
		target.Secret, target.Headers = one("secret", target.Secret), some("header", target.Headers)
		changed.Target.HTTP = &target
	}
	if spec.Target.Command != nil {
		target := *spec.Target.Command
		target.Env = some("env", target.Env)
		changed.Target.Command = &target
	}
	return &changed, err
}

// purposeOf binds the secrets of a job to it, and to their places in its definition.
func purposeOf(area, job, name string) string { return "job/" + area + "/" + job + "/" + name }

// ownsSecrets reports whether the caller administers the secrets of an area. Only such a caller may
// learn that a secret it sends is the stored one, or steer secrets with the parameters of a run.
func (s *Service) ownsSecrets(ctx context.Context, area string) bool {
	secrets := auth.Resource{Service: "warehouse", Kind: "secret"}.StartingWith(area + "/")
	return auth.May(auth.Unconfirmed(ctx), s.auth, []auth.Demand{{Action: auth.Admin, Resource: secrets}})
}

// encodeSpec returns a definition as it is stored: with its secrets encrypted, and with the stored ones
// in place of hidden ones.
func (s *Service) encodeSpec(ctx context.Context, r state.Reader, area, job string, spec *api.JobSpec) ([]byte, error) {
	before, stored, err := newestSpec(r, area, job)
	if err != nil {
		return nil, err
	}
	if !hasSecrets(spec) {
		return marshalSpec(spec, before)
	}

	owner := s.ownsSecrets(ctx, area)
	sendsSecrets := !reflect.DeepEqual(spec, hideSecrets(spec))
	if spec, err = restorePlainSecrets(spec, stored, owner); err != nil {
		return nil, err
	}

	sealed := sealedTexts(stored)
	spec, err = changeSecrets(spec, func(name, text string) (string, error) {
		switch {
		case text == hidden && sealed[name] == "":
			return "", outgoing.ErrSecretNeeded(name, name)
		case text == hidden:
			return sealed[name], nil
		case owner:
			return s.keys.SealText(purposeOf(area, job, name), text, sealed[name])
		}
		return s.keys.SealText(purposeOf(area, job, name), text, "")
	})
	if err != nil {
		return nil, err
	}
	encoded, err := marshalSpec(spec, before)

	// The applier compares bytes. A trailing blank makes a correct guess at a secret a change too.
	isSame := bytes.Equal(encoded, bytes.TrimSpace(before))
	switch {
	case isSame && (owner || !sendsSecrets):
		return bytes.Clone(before), err
	case bytes.Equal(encoded, before):
		return append(encoded, ' '), err
	}
	return encoded, err
}

// restorePlainSecrets checks that hidden secrets keep their destination, and puts back those that are
// stored unencrypted: the parts of a URL and the headers of a message.
func restorePlainSecrets(spec, stored *api.JobSpec, owner bool) (*api.JobSpec, error) {
	field := firstHidden(spec)
	if field == "" {
		return spec, nil
	}

	// The comparison with the stored secrets themselves would confirm a guess.
	sent, was := spec, hideSecrets(stored)
	if owner && (spec.Target.HTTP == nil || stored.Target.HTTP != nil && spec.Target.HTTP.URL == stored.Target.HTTP.URL) {
		sent = hideSecrets(spec)
	}
	if changed := changedDestination(was, sent); changed != "" {
		return nil, outgoing.ErrSecretNeeded(field, changed)
	}

	restored := *spec
	if spec.Target.HTTP != nil {
		target := *spec.Target.HTTP
		target.URL = stored.Target.HTTP.URL
		restored.Target.HTTP = &target
	}
	if spec.Target.Message != nil {
		target := *spec.Target.Message
		target.Headers = maps.Clone(target.Headers)
		for name, value := range target.Headers {
			if value != hidden || !outgoing.IsSecretName(name) {
				continue
			}
			if target.Headers[name] = stored.Target.Message.Headers[name]; target.Headers[name] == "" {
				return nil, outgoing.ErrSecretNeeded("header "+name, "header "+name)
			}
		}
		restored.Target.Message = &target
	}
	return &restored, nil
}

// newestSpec returns the newest definition of a job as it is stored, and decoded. A new job has an
// empty one.
func newestSpec(r state.Reader, area, name string) ([]byte, *api.JobSpec, error) {
	job, ok := table.FindJob(r, area, name)
	if !ok {
		return nil, &api.JobSpec{}, nil
	}
	newest, _, err := table.ReadVersion(r, job, 1<<31)
	if err != nil {
		return nil, nil, err
	}
	spec, err := decodeSpec(newest.Definition)
	return newest.Definition, spec, err
}

// sealedTexts returns the texts of a definition that are stored encrypted, by their names.
func sealedTexts(spec *api.JobSpec) map[string]string {
	texts := map[string]string{}
	_, _ = changeSecrets(spec, func(name, text string) (string, error) {
		texts[name] = text
		return text, nil
	})
	return texts
}

// hideSecrets returns a definition as responses show it.
func hideSecrets(spec *api.JobSpec) *api.JobSpec {
	shown, _ := changeSecrets(spec, func(string, string) (string, error) { return hidden, nil })
	if shown.Target.HTTP != nil {
		shown.Target.HTTP.URL = outgoing.RedactURL(shown.Target.HTTP.URL)
	}
	if shown.Target.Message != nil {
		target := *shown.Target.Message
		target.Headers = maps.Clone(target.Headers)
		for name, value := range target.Headers {
			if value != "" && outgoing.IsSecretName(name) {
				target.Headers[name] = hidden
			}
		}
		shown.Target.Message = &target
	}
	return shown
}

func hasSecrets(spec *api.JobSpec) bool { return firstHidden(hideSecrets(spec)) != "" }

// firstHidden names a field of a definition that hides a secret, "" if there is none.
func firstHidden(spec *api.JobSpec) string {
	if t := spec.Target.HTTP; t != nil && strings.Contains(t.URL, hidden) {
		return "target.http.url"
	}

	texts := sealedTexts(spec)
	if t := spec.Target.Message; t != nil {
		for name, value := range t.Headers {
			if outgoing.IsSecretName(name) {
				texts["header "+name] = value
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		if texts[name] == hidden {
			return name
		}
	}
	return ""
}

// openSpec reads a definition with its secrets.
func (s *Service) openSpec(area, job string, definition []byte) (*api.JobSpec, error) {
	spec, err := decodeSpec(definition)
	if err != nil {
		return nil, err
	}
	return changeSecrets(spec, func(name, text string) (string, error) {
		plain, err := s.keys.OpenText(purposeOf(area, job, name), text)
		if err != nil {
			e := errs.From(err)
			return "", errs.New(e.Code, "cannot decrypt the secrets of job %s/%s: %s", area, job, e.Message).Wrap(err)
		}
		return plain, nil
	})
}

// shownSpec is readSpec for people: secrets are hidden.
func shownSpec(definition []byte) (*api.JobSpec, error) {
	spec, err := decodeSpec(definition)
	if err != nil {
		return nil, err
	}
	return hideSecrets(spec), nil
}

func alarmPurpose(name string) string { return "alarm/" + name }

// sealAlarm encrypts the key of an alarm, and puts the stored secrets in place of hidden ones.
func (s *Service) sealAlarm(ctx context.Context, a *table.Alarm) error {
	view, err := s.view(ctx, false)
	if err != nil {
		return err
	}
	defer view.Release()
	old, _, err := table.ReadNamed[table.Alarm](view, table.Alarms, a.Name)
	if err != nil {
		return err
	}

	if a.Secret == hidden && (old.Secret == "" || a.URL != outgoing.RedactURL(old.URL)) {
		return outgoing.ErrSecretNeeded("secret", "url")
	}
	if a.URL, err = outgoing.RestoreURL("url", a.URL, old.URL); err != nil {
		return err
	}

	if a.Secret == hidden {
		a.Secret = old.Secret
		return nil
	}
	a.Secret, err = s.keys.SealText(alarmPurpose(a.Name), a.Secret, "")
	return err
}

// Reseal gives the rows whose secrets were sealed with an older key, with them sealed anew.
func (s *Service) Reseal(v *state.View, yield func(t state.TableID, key, renewed []byte) bool) error {
	goOn, err := true, error(nil)
	scan := table.ScanVersions(v, func(key []byte, head *table.Head, version *table.Version) bool {
		var changed bool
		if changed, err = s.resealVersion(head, version); changed && err == nil {
			goOn = yield(table.Versions, key, record.Encode(version))
		}
		return goOn && err == nil
	})
	if err = errors.Join(err, scan); err != nil || !goOn {
		return err
	}

	scan = table.EachNamed(v, table.Alarms, func(alarm *table.Alarm) {
		sealed, e := s.keys.RenewText(alarmPurpose(alarm.Name), alarm.Secret)
		if err = errors.Join(err, e); err != nil || !goOn || sealed == alarm.Secret {
			return
		}
		alarm.Secret = sealed
		goOn = yield(table.Alarms, []byte(alarm.Name), record.Encode(alarm))
	})
	return errors.Join(err, scan)
}

// resealVersion seals the secrets of a definition anew, and tells whether one needed it.
func (s *Service) resealVersion(head *table.Head, version *table.Version) (changed bool, err error) {
	if !seal.MayHoldText(version.Definition) {
		return false, nil
	}

	spec, err := decodeSpec(version.Definition)
	if err != nil {
		return false, err
	}
	spec, err = changeSecrets(spec, func(name, text string) (string, error) {
		sealed, err := s.keys.RenewText(purposeOf(head.Area, head.Name, name), text)
		changed = changed || sealed != text
		return sealed, err
	})
	if err != nil || !changed {
		return false, err
	}
	version.Definition, err = marshalSpec(spec, version.Definition)
	return true, err
}
