package apps

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// maxConfigItems limits the configuration items that an app names.
const maxConfigItems = 256

// reasonIncomplete begins the stored reason of a release that lacks a package or a secret. It keeps the definition, and reaches no host.
const reasonIncomplete = "it is incomplete: "

// resolved are the present values of the configuration items that a definition names, by GROUP/KEY.
type resolved struct {
	values, hashes map[string]string
	revisions      map[string]uint64
	needs          []auth.Demand
	secret         bool
	escapedFiles   []string // see table.Definition
}

// resolve reads the configuration of a definition in an area. allow decides on each permission that this takes.
func (s *Service) resolve(
	ctx context.Context, view *state.View, area string, spec *api.AppSpec, allow func(auth.Demand) error,
) (*resolved, error) {
	r := &resolved{values: map[string]string{}, hashes: map[string]string{}, revisions: map[string]uint64{}}
	need := func(d auth.Demand) error {
		if slices.Contains(r.needs, d) {
			return nil
		}
		r.needs = append(r.needs, d)
		return allow(d)
	}

	lookup := func(field, item string) (string, error) {
		if value, ok := r.values[item]; ok {
			return value, nil
		}
		if len(r.values) == maxConfigItems {
			return "", errs.Invalid(field, "${"+item+"}", fmt.Sprintf("at most %d different configuration items", maxConfigItems))
		}

		group, key, _ := strings.Cut(item, "/")
		v, err := s.outside.LookupConfig(ctx, view, area, group, key, need)
		if err != nil {
			return "", err
		}
		if !utf8.Valid(v.Bytes) || bytes.IndexByte(v.Bytes, 0) >= 0 {
			return "", errs.Invalid(field, "${"+item+"}", "an item that is UTF-8 text without NUL bytes")
		}
		r.values[item], r.hashes[item], r.revisions[item], r.secret = string(v.Bytes), v.Hash, v.Revision, r.secret || v.Secret
		return r.values[item], nil
	}

	_, err := spec.ExpandEnv(func(item string) (string, error) { return lookup("env", item) })
	if err == nil {
		_, err = spec.ExpandFiles(func(item string) (string, error) { return lookup("files", item) })
	}
	return r, err
}

// define returns the command that makes a release of a definition and its configuration.
func (s *Service) define(ref api.AppRef, spec *api.AppSpec, config *resolved, reason string) (*table.ApplyApp, error) {
	d := table.Definition{
		Reason: reason, Selector: spec.Hosts, Packages: spec.Package, Uses: spec.Uses, Service: spec.Service != nil,
		Config: config.revisions, Sealed: config.secret, Needs: config.needs, EscapedFiles: config.escapedFiles,
	}
	_, err := renderFiles(spec, config.values, config.escapedFiles) // escapes can take the files over their limit
	if err != nil {
		return nil, err
	}
	if d.Spec, err = json.Marshal(spec); err != nil {
		return nil, err
	}
	if d.Values, err = json.Marshal(config.values); err != nil {
		return nil, err
	}
	if d.Sealed {
		if d.Values, err = s.outside.Keys.Seal(purposeOf(ref.String()), d.Values); err != nil {
			return nil, err
		}
	}

	digest := sha256.New()
	digest.Write(d.Spec)
	for _, item := range record.SortedKeys(nil, config.hashes) {
		fmt.Fprintf(digest, "\n%s=%s", item, config.hashes[item])
	}
	d.Digest = hex.EncodeToString(digest.Sum(nil))
	if strings.HasPrefix(reason, reasonIncomplete) {
		d.Packages, d.Digest = nil, reason+d.Digest
	}

	payload := &table.ApplyApp{Area: ref.Area, Name: ref.Name, Definition: d, Hashes: config.hashes}
	if spec.BeforeRelease != nil {
		payload.HookTimeout = int64(spec.BeforeRelease.Timeout)
	}
	return payload, nil
}

// purposeOf binds encrypted values to their app.
func purposeOf(app string) string { return "app/" + app }

// openValues returns the configuration values of a release as JSON.
func (s *Service) openValues(app string, release *table.Release) ([]byte, error) {
	if !release.Sealed {
		return release.Values, nil
	}
	plain, err := s.outside.Keys.Open(purposeOf(app), release.Values)
	if err != nil {
		e := errs.From(err)
		return nil, errs.New(e.Code, "cannot decrypt the secrets of release %d of app %s: %s", release.Number, app, e.Message).Wrap(err)
	}
	return plain, nil
}

// configValues returns the configuration values that a release was made with, by GROUP/KEY.
func (s *Service) configValues(app string, release *table.Release) (map[string]string, error) {
	plain, err := s.openValues(app, release)
	if err != nil {
		return nil, err
	}
	var values map[string]string
	if err := json.Unmarshal(plain, &values); err != nil {
		return nil, fmt.Errorf("the configuration of release %d is damaged", release.Number) // the error may quote a secret
	}
	return values, nil
}

// render returns the environment and the files of a release, with the values that it was made with.
func (s *Service) render(app string, release *table.Release, spec *api.AppSpec) (env, files map[string]string, err error) {
	values, err := s.configValues(app, release)
	if err != nil {
		return nil, nil, err
	}

	lookup := func(item string) (string, error) { return values[item], nil }
	if env, err = spec.ExpandEnv(lookup); err == nil {
		files, err = renderFiles(spec, values, release.EscapedFiles)
	}
	return env, files, err
}

// Reseal yields the releases whose secrets an older cluster key encrypted, encrypted with the newest.
func (s *Service) Reseal(view *state.View, yield func(t state.TableID, key, renewed []byte) bool) error {
	return table.ScanApps(view, "", "", func(app *table.App) (bool, error) {
		releases, err := table.Releases(view, app.Key)
		if err != nil {
			return false, err
		}

		for i := range releases {
			release := &releases[i]
			if !release.Sealed || s.outside.Keys.IsNewest(release.Values) {
				continue
			}
			plain, err := s.openValues(app.Key, release)
			if err != nil {
				return false, err
			}
			if release.Values, err = s.outside.Keys.Seal(purposeOf(app.Key), plain); err != nil {
				return false, err
			}
			if !yield(table.AppReleases, table.ReleaseKey(app.Key, release.Number), record.Encode(release)) {
				return false, nil
			}
		}
		return true, nil
	})
}
