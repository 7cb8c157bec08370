package accesstable

import (
	"bytes"
	"slices"
	"time"

	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Recovery is one node's vote to create a new API token for root. A node votes when it finds a recovery
// file in its data directory. This is safe, because anyone who can write there on a majority of the nodes
// could change everything anyway.
type Recovery struct {
	Node  string
	Token string // token ID
	Hash  []byte // SHA-256 of the token's secret
	Need  uint64 // number of matching votes required
	Time  int64
}

// Recovered is the result of a vote: the matching and required votes, and whether the token was created.
type Recovered struct {
	Have, Need uint64
	Made       bool
}

// recoveryVoteTTL is how long a vote is valid.
const recoveryVoteTTL = time.Hour

// recoveryTokenTTL is the lifetime of the recovered token, which is meant only for setting a new password.
const recoveryTokenTTL = 24 * time.Hour

func applyRecover(tx *state.Tx, cmd *command.Command, r Recovery) ([]byte, error) {
	if _, created := tx.Get(Tokens, []byte(r.Token)); created {
		return record.Encode(&Recovered{Have: r.Need, Need: r.Need, Made: true}), nil
	}

	r.Time = cmd.Time
	out := Recovered{Have: 1, Need: max(r.Need, 1)}
	voters := [][]byte{[]byte(r.Node)}
	expired := [][]byte(nil)
	err := eachRow(tx, Recoveries, func(vote *Recovery) error {
		switch {
		case vote.Node == r.Node:
		case vote.Time+int64(recoveryVoteTTL) <= cmd.Time:
			expired = append(expired, []byte(vote.Node))
		case vote.Token == r.Token && bytes.Equal(vote.Hash, r.Hash):
			voters = append(voters, []byte(vote.Node))
			out.Have++
			out.Need = max(out.Need, vote.Need)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	for _, node := range expired {
		tx.Delete(Recoveries, node)
	}
	if out.Have < out.Need {
		tx.Put(Recoveries, []byte(r.Node), record.Encode(&r))
		return record.Encode(&out), nil
	}

	// Restore root, which may have been deleted or disabled while authentication was disabled.
	m, err := ReadMeta(tx)
	if err != nil {
		return nil, err
	}
	u, exists, err := getUser(tx, Root)
	if err != nil {
		return nil, err
	}
	if hasRootRole := slices.Contains(u.Roles, Root); !exists || u.Disabled || !hasRootRole || len(u.Networks) > 0 {
		revision := raiseRevision(tx, m)
		if !exists {
			u = User{Name: Root, NoPassword: true, TokensFrom: revision, Created: revision}
		}
		if !hasRootRole {
			u.Roles = slices.Sorted(slices.Values(append(slices.Clone(u.Roles), Root)))
		}
		u.Disabled = false
		u.Networks = nil
		putUser(tx, u)
	}

	for _, node := range voters {
		tx.Delete(Recoveries, node)
	}
	token := Token{
		ID:      r.Token,
		Hash:    r.Hash,
		User:    Root,
		Name:    "recovered",
		Expires: cmd.Time + int64(recoveryTokenTTL),
		Created: cmd.Time,
		Actor:   cmd.Actor,
	}
	tx.Put(Tokens, []byte(token.ID), record.Encode(&token))
	out.Made = true
	return record.Encode(&out), nil
}
