package access

import (
	"bytes"
	"errors"
	"io/fs"
	"time"

	"nekoq/internal/storedtoken"
	"nekoq/services/access/accesstable"
	"nekoq/services/console"
)

// storedTokenWarning is how long before its expiry a stored token needs attention.
const storedTokenWarning = 14 * 24 * time.Hour

// judgeStoredTokens reports the tokens of the file at path that do not work, or soon will not.
func (s *Service) judgeStoredTokens(path string) (notices []console.Notice) {
	d := s.store.directory()
	if d == nil || !d.Enabled {
		return nil // a new node has yet to replicate the tokens
	}

	tokens, err := storedtoken.Read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return []console.Notice{{
			Code: "stored_token_unusable", Severity: console.Warn, Subject: path,
			Text:   "The stored tokens cannot be checked: " + err.Error(),
			Remedy: "Restart the pod",
			Link:   tokensLink(),
		}}
	}

	for _, t := range tokens {
		notices = append(notices, judgeStoredToken(d, t, s.clock.Now())...)
	}
	return notices
}

func judgeStoredToken(d *accesstable.Directory, t storedtoken.Token, now time.Time) []console.Notice {
	unusable := func(problem string) []console.Notice {
		return []console.Notice{{
			Code: "stored_token_unusable", Severity: console.Bad, Subject: t.Place,
			Text: "The token in " + t.Place + " " + problem, Remedy: t.Remedy, Link: tokensLink(),
		}}
	}

	rights, isKnown := d.Token(t.ID)
	switch {
	case t.ID == "":
		return unusable("is missing, or is not an API token")
	case !isKnown || !bytes.Equal(rights.Token.Hash, t.Hash):
		return unusable("was revoked, has expired or belongs to another cluster")
	case rights.Disabled:
		return unusable("belongs to a disabled user")
	case t.NeedsRoot && !rights.Root:
		return unusable("lacks the permissions of root")
	case rights.Token.Expires == 0:
		return nil
	}

	expires := time.Unix(0, rights.Token.Expires).UTC()
	if !now.Before(expires) {
		return unusable("has expired")
	}
	if expires.Sub(now) > storedTokenWarning {
		return nil
	}
	return []console.Notice{{
		Code: "stored_token_ends", Severity: console.Warn, Subject: t.Place,
		Text: "The token in " + t.Place + " expires at " + expires.Format(time.RFC3339), Remedy: t.Remedy, Link: tokensLink(),
	}}
}

func tokensLink() string { return console.Link("access", "") + "?show=tokens" }
