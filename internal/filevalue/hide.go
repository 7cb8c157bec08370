package filevalue

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"nekoq/internal/lazyregexp"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/outgoing"
)

// secrets holds the values of references, to keep them out of what a command prints. The cluster's errors may quote
// them, and it shows the host of a URL.
type secrets struct {
	texts    map[string]bool
	redactor outgoing.Redactor
}

func (s *secrets) add(text string) {
	if text == outgoing.Hidden || s.texts[text] {
		return
	}
	if s.texts == nil {
		s.texts = map[string]bool{}
	}
	s.texts[text] = true
	s.redactor.Add(text[:min(len(text), maxRedactedBytes)])
}

// maxRedactedBytes limits the part of a value that is searched for in messages, because the index takes about a
// hundred times its size. Only configuration is much larger, and the cluster quotes none that is secret.
const maxRedactedBytes = 256 << 10

// hasJSON reports whether a JSON string is one of the secrets.
func (s *secrets) hasJSON(literal string) bool {
	var text string
	return json.Unmarshal([]byte(literal), &text) == nil && s.texts[text]
}

var jsonString = lazyregexp.New(`"(?:[^"\\]|\\.)*"`)

// Reveals reports whether a piece of JSON has the value of a reference. It may have been cut by fielddiff.Shorten.
func (r *Reader) Reveals(piece string) bool {
	s := &r.resolved
	if len(s.texts) == 0 {
		return false
	}

	isShortened := strings.HasPrefix(piece, "...") || strings.HasSuffix(piece, "...")
	if isShortened && s.redactor.Text(piece) != piece {
		return true
	}
	return slices.ContainsFunc(jsonString().FindAllString(piece, -1), s.hasJSON)
}

// HideChanges hides both sides of each change that has the value of a reference, because the other side is the
// secret that it replaces. Call it after all files are read.
func (r *Reader) HideChanges(changes []fielddiff.FieldChange) {
	hide := func(side string) string {
		if side == "" {
			return ""
		}
		return fielddiff.Text(outgoing.Hidden)
	}

	for i, c := range changes {
		if r.Reveals(c.Before) || r.Reveals(c.After) || hasSecretURL(c.After) {
			changes[i].Before = hide(c.Before)
			changes[i].After = hide(c.After)
		}
	}
}

// hasSecretURL reports whether a piece of JSON has a URL that is declared secret. The cluster has hidden most of it,
// so Reveals does not recognise it.
func hasSecretURL(piece string) bool { return strings.Contains(piece, outgoing.SecretFragment+`"`) }

// HideError returns err without the values of references. No file may be read afterwards.
func (r *Reader) HideError(err error) error {
	redactor := &r.resolved.redactor
	cause, hasCode := errors.AsType[*errs.Error](err)
	if !hasCode || len(r.resolved.texts) == 0 {
		return redactor.Error(err)
	}

	hidden := errs.New(cause.Code, "%s", redactor.Text(cause.Message))
	for _, detail := range cause.Details {
		detail.Value = redactor.Text(detail.Value)
		hidden = hidden.With(detail)
	}
	if hidden.Message == cause.Message && slices.Equal(hidden.Details, cause.Details) {
		return err
	}
	return hidden
}
