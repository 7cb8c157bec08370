package accesstable

import (
	"time"

	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// MaxSingleSignOnLife is the longest lifetime of a credential whose user logs in at the single sign-on provider.
// The provider does not tell NekoQ when a person leaves, so only an expiry ends that person's access. It affects
// the results of appliers, so it cannot be a setting.
const MaxSingleSignOnLife = 30 * 24 * time.Hour

// clockAllowance keeps a new token from looking too long because the node that set its expiry is ahead of the leader.
const clockAllowance = time.Hour

// Shorten is the payload of KindTokenShorten. The leader chooses the tokens, because the users that the provider
// maps to are a setting, which appliers cannot read.
type Shorten struct {
	Tokens []string // IDs
}

// latestExpiry returns when a token ends that has MaxSingleSignOnLife left. It counts from the creation if the
// clock has gone back past that.
func (t *Token) latestExpiry(now int64) int64 {
	return max(now, t.Created) + int64(MaxSingleSignOnLife)
}

// OutlastsSingleSignOn reports whether a token has more than MaxSingleSignOnLife left.
func (t *Token) OutlastsSingleSignOn(now int64) bool {
	return t.Expires == 0 || t.Expires > t.latestExpiry(now)+int64(clockAllowance)
}

// Tokens returns all API tokens, sorted by ID. They must not be changed.
func (d *Directory) Tokens() []*Token { return d.tokens.Values() }

// applyTokenShorten lets tokens expire after MaxSingleSignOnLife. It counts from now, and not from their creation,
// so that the programs that use them do not stop at once.
func applyTokenShorten(tx *state.Tx, cmd *command.Command, p Shorten) ([]byte, error) {
	for _, id := range p.Tokens {
		t, exists, err := statetable.Read[Token](tx, Tokens, []byte(id))
		if err != nil {
			return nil, err
		}
		if !exists || !t.OutlastsSingleSignOn(cmd.Time) {
			continue
		}

		t.Expires = t.latestExpiry(cmd.Time)
		t.Shortened = true
		tx.Put(Tokens, []byte(id), record.Encode(&t))
		audit(tx, "tokens/"+id, state.Changed, "expires in 30 days")
	}
	return nil, nil
}
