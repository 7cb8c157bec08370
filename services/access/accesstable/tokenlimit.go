package accesstable

import (
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/internal/share"
	"nekoq/internal/statetable"
	"nekoq/services/errs"
	"nekoq/services/state"
)

var tokenLimit = share.Limit{Max: MaxTokens, Holders: share.User}

// checkTokenLimit rejects a new token of a user at MaxTokens, unless that user has few. Only its own tokens count
// against root, which must stay able to repair everything else.
func checkTokenLimit(tx *state.Tx, user string) error {
	count := int64(statetable.Count(tx, Tokens, nil, nil))
	if share.Fits(MaxTokens, count, 1) {
		return nil
	}
	if !tx.AtLeastVersion(clusterversion.LimitShares) {
		return errs.New(errs.Exhausted, "the limit of %d tokens is reached; revoke unused tokens", count)
	}

	holdings := map[string]int64{}
	if err := statetable.Each(tx, Tokens, nil, nil, func(t *Token) { holdings[t.User]++ }); err != nil {
		return err
	}
	if user == Root {
		count = holdings[Root]
	}
	if share.Allows(MaxTokens, count, holdings[user], 1) {
		return nil
	}
	return errs.New(errs.Exhausted, "the limit of %d tokens is reached: %s; revoke unused tokens", MaxTokens, share.Measure(tokenLimit, holdings))
}

// TokenUsage returns the number of API tokens. Near the limit, it leaves out the expired ones and says who has the most.
func (d *Directory) TokenUsage(now time.Time) share.Usage {
	if used := int64(d.tokens.Len()); !share.NearlyReached(MaxTokens, used) {
		return share.Usage{Limit: tokenLimit, Used: used}
	}

	holdings := map[string]int64{}
	for _, id := range d.TokenIDs() {
		if r, _ := d.Token(id); r.Token.Expires == 0 || now.UnixNano() < r.Token.Expires {
			holdings[r.Name]++
		}
	}
	return share.Measure(tokenLimit, holdings)
}
