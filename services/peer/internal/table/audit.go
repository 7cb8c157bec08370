package table

import (
	"time"

	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// describe records in the audit log what a command is about to change.
func describe(tx *state.Tx, cmd *command.Command) {
	note := func(name, action, detail string) {
		tx.Note(state.Note{Kind: "system", Name: []byte(name), Action: action, Detail: detail})
	}

	// Decoding errors are left to the applier, which runs next.
	switch cmd.Kind {
	case KindInit:
		if p, err := record.Decode[initCluster](cmd.Payload); err == nil {
			note("cluster", state.Created, p.clusterID)
		}
	case KindJoin, KindJoinReplica:
		if m, err := record.Decode[Member](cmd.Payload); err == nil {
			note("member/"+m.ID, "join", m.Address)
		}
	case KindSetState:
		if p, err := record.Decode[setState](cmd.Payload); err == nil {
			note("member/"+p.id, state.Changed, "it is "+p.to.String()+" now")
		}
	case KindRemove:
		if p, err := record.Decode[remove](cmd.Payload); err == nil {
			note("member/"+p.id, "remove", "")
		}
	case KindSetTrust:
		if p, err := record.Decode[setTrust](cmd.Payload); err == nil {
			note("certificates", state.Changed, "phase "+p.trust.Phase.String()+", signed by "+p.trust.Signer.String()+", cluster key "+p.trust.Key)
		}
	case KindInvite:
		if i, err := record.Decode[Invitation](cmd.Payload); err == nil {
			note("member/"+i.Node, "invite", "until "+time.Unix(0, i.Expires).UTC().Format(time.RFC3339))
		}
	case KindAdmit:
		if p, err := record.Decode[admission](cmd.Payload); err == nil {
			note("member/"+p.member.ID, "join", p.member.Address)
		}
	}
}
