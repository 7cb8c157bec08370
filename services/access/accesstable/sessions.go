package accesstable

import (
	"bytes"
	"fmt"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Session is the row that lets a login be listed and revoked. A session token is valid without this row,
// because logging in must work without a leader. Revoked sessions are therefore recorded in the table
// Ended.
type Session struct {
	ID      string // see SessionID
	User    string
	How     string // "password", "oidc" or "device"
	Addr    string // client address
	Created int64
	Until   int64 // expiry in Unix nanoseconds
}

// SessionID builds a session ID. The ID starts with the expiry time, so that sessions sort by expiry.
func SessionID(expires int64, random string) string {
	return fmt.Sprintf("%010x", expires/1e9) + random
}

// maxSessions limits the number of rows. Beyond it, the session that expires first is evicted from the
// list, but stays valid.
const maxSessions = 100_000

// countKey holds the number of sessions. It sorts before all IDs, so scans start at the key {1} to skip it.
var countKey = []byte{0}

func applySessionAdd(tx *state.Tx, cmd *command.Command, s Session) ([]byte, error) {
	count, err := countSessions(tx)
	if err != nil {
		return nil, err
	}

	_, isListed := tx.Get(Sessions, []byte(s.ID))
	if _, hasEnded := tx.Get(Ended, []byte(s.ID)); (isListed || hasEnded) && tx.AtLeastVersion(clusterversion.Revocations) {
		return nil, nil // a node repeats the command until it has the result
	}

	// Evict expired sessions. If there are none and the table is full, evict the next to expire.
	evicted := sessionsBefore(tx, Sessions, SessionID(state.RetentionTime(tx, cmd.Time), ""))
	if len(evicted) == 0 && count >= maxSessions {
		tx.Scan(Sessions, []byte{1}, nil, func(key, _ []byte) bool {
			evicted = append(evicted, bytes.Clone(key))
			return false
		})
	}
	for _, id := range evicted {
		tx.Delete(Sessions, id)
	}

	s.Created = cmd.Time
	tx.Put(Sessions, []byte(s.ID), record.Encode(&s))
	tx.Put(Sessions, countKey, record.AppendUints(nil, count+1-uint64(len(evicted))))
	return nil, nil
}

func countSessions(r state.Reader) (count uint64, err error) {
	if b, ok := r.Get(Sessions, countKey); ok {
		err = record.DecodeUints("the number of sessions", b, &count)
	}
	return count, err
}

// sessionsBefore returns the session IDs in table t that sort before end.
func sessionsBefore(tx *state.Tx, t state.TableID, end string) [][]byte {
	return statetable.Keys(tx, t, []byte{1}, []byte(end), bytes.Clone)
}

// applySessionEnd revokes a session on all listeners, and prunes the revocations of sessions that have expired.
func applySessionEnd(tx *state.Tx, cmd *command.Command, p Name) ([]byte, error) {
	row, ok := tx.Get(Sessions, []byte(p.Name))
	if !ok || len(p.Name) < 2 {
		return nil, errs.New(errs.NotFound, "id: session %q not found", p.Name).With(errs.Detail{Field: "id", Value: p.Name})
	}
	s, err := record.Decode[Session](row)
	if err != nil {
		return nil, err
	}
	count, err := countSessions(tx)
	if err != nil {
		return nil, err
	}

	for _, id := range sessionsBefore(tx, Ended, SessionID(state.RetentionTime(tx, cmd.Time), "")) {
		tx.Delete(Ended, id)
	}
	tx.Put(Ended, []byte(p.Name), []byte{1})
	tx.Delete(Sessions, []byte(p.Name))
	tx.Put(Sessions, countKey, record.AppendUints(nil, count-1))
	return record.Encode(&s), stopWritesInFlight(tx)
}

// applyUserSessionsEnd revokes all sessions of a user, including unlisted ones, and the user's access and
// refresh tokens.
func applyUserSessionsEnd(tx *state.Tx, m AuthMeta, p Name) ([]byte, error) {
	u, ok, err := getUser(tx, p.Name)
	switch {
	case err != nil:
		return nil, err
	case !ok:
		return nil, errs.New(errs.NotFound, "user: user %q not found", p.Name).With(errs.Detail{Field: "user", Value: p.Name})
	}

	u.TokensFrom = raiseRevision(tx, m)
	putUser(tx, u)
	return nil, deleteSessionsOf(tx, p.Name)
}

func deleteSessionsOf(tx *state.Tx, user string) error {
	var ids [][]byte
	tx.Scan(Sessions, []byte{1}, nil, func(key, row []byte) bool {
		if s, err := record.Decode[Session](row); err == nil && s.User == user {
			ids = append(ids, bytes.Clone(key))
		}
		return true
	})
	if len(ids) == 0 {
		return nil
	}

	count, err := countSessions(tx)
	if err != nil {
		return err
	}

	for _, id := range ids {
		tx.Delete(Sessions, id)
	}
	tx.Put(Sessions, countKey, record.AppendUints(nil, count-uint64(len(ids))))
	return nil
}

// EachSession calls fn for each listed session in order of expiry, until fn returns false.
func EachSession(r state.Reader, fn func(s *Session) bool) error {
	return statetable.Scan(r, Sessions, []byte{1}, nil, func(_ []byte, s Session) bool { return fn(&s) })
}

// registerClockBack keeps the credentials that were issued by a clock that was ahead from living longer.
// If the step back was the wrong one, they get their dates again once the clock has returned.
func registerClockBack(reg *state.Registry) {
	followClock := func(tx *state.Tx, from int64) {
		follow := func(created, expires, rewound *int64) {
			if ahead := *created - tx.Time(); ahead > 0 && *expires != 0 {
				*created -= ahead
				*expires -= ahead
				*rewound += ahead
			} else if *created+*rewound <= tx.Time() && from < *expires {
				*created += *rewound
				*expires += *rewound
				*rewound = 0
			}
		}
		statetable.Rewrite(tx, AccountKeys, func(k *AccountKey) { follow(&k.Created, &k.Expires, &k.Rewound) })
		statetable.Rewrite(tx, Tokens, func(t *Token) { follow(&t.Created, &t.Expires, &t.Rewound) })
	}
	reg.OnClockForward(followClock)
	reg.OnClockBack(followClock)
	statetable.OnClockBack(reg, SigningKeys, func(k *SigningKey, from, now int64) {
		if k.From > now+int64(LongestToken) {
			k.From -= from - now
		}
	})

	reg.OnClockBack(func(tx *state.Tx, from int64) {
		if m, err := ReadMeta(tx); err == nil && m.Enabled && from-tx.Time() > int64(state.LargeStep) {
			m.TimedFrom = m.Revision + 1
			raiseRevision(tx, m)
			statetable.DeleteRange(tx, Sessions, nil, nil)
		}
	})
}
