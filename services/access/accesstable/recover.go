package accesstable

import (
	"bytes"
	"slices"
	"time"

	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Recovery is what one node says who found the wish for a new token of root in its data folder.
// Somebody who can write there on a majority of the nodes could change everything anyway.
type Recovery struct {
	Node  string
	Token string // its id
	Hash  []byte // SHA-256 of its secret
	Need  uint64 // how many nodes must say the same
	Time  int64
}

// Recovered tells how many nodes have said the same, and whether the token was made.
type Recovered struct {
	Have, Need uint64
	Made       bool
}

// recoveryTime is how long what a node said counts.
const recoveryTime = time.Hour

// recoveredFor is how long the token lives that is made in the end: to set a password.
const recoveredFor = 24 * time.Hour

func applyRecover(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	r, err := record.Decode[Recovery](cmd.Payload)
	if err != nil {
		return nil, err
	}
	if _, made := tx.Get(Tokens, []byte(r.Token)); made {
		return record.Encode(&Recovered{Have: r.Need, Need: r.Need, Made: true}), nil
	}

	r.Time = cmd.Time
	out, same, old := Recovered{Have: 1, Need: max(r.Need, 1)}, [][]byte{[]byte(r.Node)}, [][]byte(nil)
	err = eachRow(tx, Recoveries, func(x *Recovery) error {
		switch {
		case x.Node == r.Node:
		case x.Time+int64(recoveryTime) <= cmd.Time:
			old = append(old, []byte(x.Node))
		case x.Token == r.Token && bytes.Equal(x.Hash, r.Hash):
			same = append(same, []byte(x.Node))
			out.Have, out.Need = out.Have+1, max(out.Need, x.Need)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	for _, node := range old {
		tx.Delete(Recoveries, node)
	}
	if out.Have < out.Need {
		tx.Put(Recoveries, []byte(r.Node), record.Encode(&r))
		return record.Encode(&out), nil
	}

	// Root may have been deleted or disabled while identities were off.
	m, err := ReadMeta(tx)
	if err != nil {
		return nil, err
	}
	u, exists, err := getUser(tx, Root)
	if err != nil {
		return nil, err
	}
	if has := slices.Contains(u.Roles, Root); !exists || u.Disabled || !has || len(u.Networks) > 0 {
		revision := raiseRevision(tx, m)
		if !exists {
			u = User{Name: Root, NoPassword: true, TokensFrom: revision, Created: revision}
		}
		if !has {
			u.Roles = slices.Sorted(slices.Values(append(slices.Clone(u.Roles), Root)))
		}
		u.Disabled, u.Networks = false, nil
		putUser(tx, u)
	}

	for _, node := range same {
		tx.Delete(Recoveries, node)
	}
	token := Token{ID: r.Token, Hash: r.Hash, User: Root, Name: "recovered", Expires: cmd.Time + int64(recoveredFor), Created: cmd.Time, Actor: cmd.Actor}
	tx.Put(Tokens, []byte(token.ID), record.Encode(&token))
	out.Made = true
	return record.Encode(&out), nil
}
