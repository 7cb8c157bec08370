package table

import (
	"bytes"

	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

func changeOf(tx *state.Tx, cmd *command.Command) Change {
	return Change{Revision: tx.Next(), Time: tx.Time(), Actor: cmd.Actor}
}

func applySetService(tx *state.Tx, cmd *command.Command, p SetService) ([]byte, error) {
	name := Name{Area: p.Area, Service: p.Service}
	row := record.Encode(&Service{Title: p.Service, Spec: p.Spec, Change: changeOf(tx, cmd)})
	_, existed := tx.Get(Services, name.serviceKey())
	name.audit(tx, state.SetAction(existed), "definition")
	tx.Put(Services, name.serviceKey(), row)
	tx.Emit(Topic, name.serviceKey(), nil)
	return row, nil
}

func applyDeleteService(tx *state.Tx, name Name) ([]byte, error) {
	old, ok := tx.Get(Services, name.serviceKey())
	if !ok {
		return nil, errs.New(errs.NotFound, "service: service %q has no definition in area %q", name.Service, name.Area).
			With(errs.Detail{Field: "service", Value: name.Service})
	}
	name.audit(tx, state.Deleted, "definition")
	tx.Delete(Services, name.serviceKey())
	tx.Emit(Topic, name.serviceKey(), nil)
	return old, nil
}

func applySetEdit(tx *state.Tx, cmd *command.Command, p SetEdit) ([]byte, error) {
	row := record.Encode(&Edit{OverrideSpec: p.OverrideSpec, Change: changeOf(tx, cmd)})
	p.audit(tx, "decide", p.Reason)
	tx.Put(Edits, p.instanceKey(), row)
	tx.Emit(Topic, p.serviceKey(), nil)
	return row, nil
}

func applyDeleteEdit(tx *state.Tx, name Name) ([]byte, error) {
	old, ok := tx.Get(Edits, name.instanceKey())
	if !ok {
		return nil, errs.New(errs.NotFound, "id: no override found for instance %q of service %q in area %q", name.ID, name.Service, name.Area).
			With(errs.Detail{Field: "id", Value: name.ID})
	}
	name.audit(tx, "undecide", "")
	tx.Delete(Edits, name.instanceKey())
	tx.Emit(Topic, name.serviceKey(), nil)
	return old, nil
}

// applySweepEdits records which overrides match an instance, and deletes the expired ones. It deletes no
// override that was replaced or matched again after the leader's scan.
func applySweepEdits(tx *state.Tx, p SweepEdits) ([]byte, error) {
	for _, list := range []struct {
		names []Name
		since int64
	}{{p.Lost, tx.Time()}, {p.Found, 0}} {
		for i := range list.names {
			name := &list.names[i]
			row, ok, err := statetable.Read[Edit](tx, Edits, name.instanceKey())
			if err != nil {
				return nil, err
			}
			if ok && (row.Unmatched == 0) != (list.since == 0) {
				row.Unmatched = list.since
				tx.Put(Edits, name.instanceKey(), record.Encode(&row))
			}
		}
	}

	for i := range p.Drop {
		name := &p.Drop[i]
		row, ok, err := statetable.Read[Edit](tx, Edits, name.instanceKey())
		if err != nil {
			return nil, err
		}
		if ok && row.Unmatched != 0 {
			name.audit(tx, "undecide", "it has matched nothing for long")
			tx.Delete(Edits, name.instanceKey())
			tx.Emit(Topic, name.serviceKey(), nil)
		}
	}
	return nil, nil
}

// audit records a change to a service or one of its instances in the audit log.
func (n *Name) audit(tx *state.Tx, action, detail string) {
	name := n.Area + "/" + n.Service
	if n.ID != "" {
		name += "/" + n.ID
	}
	tx.Note(state.Note{Kind: "service", Name: []byte(name), Action: action, Detail: detail})
}

// InstanceEvent is the event data for a persistent instance that was registered or deregistered.
type InstanceEvent struct{ ID, Status, Actor string }

func applyRegister(tx *state.Tx, cmd *command.Command, p RegisterAll) ([]byte, error) {
	if p.IfClient != "" {
		if err := rejectForeign(tx, &p); err != nil {
			return nil, err
		}
	}

	for i := range p.Instances {
		p.Instances[i].Instance.Client = p.Client
	}
	result, err := register(tx, cmd, p.Instances)
	if err != nil {
		return nil, err
	}
	return record.Encode(&result), nil
}

// rejectForeign returns a conflict if another client has registered one of the instances.
func rejectForeign(tx *state.Tx, p *RegisterAll) error {
	for i := range p.Instances {
		item := &p.Instances[i]
		name := Name{item.Area, item.Instance.Service, item.Instance.ID}
		row, exists, err := statetable.Read[Instance](tx, Instances, name.instanceKey())
		if err != nil {
			return err
		}
		if exists && row.Client != p.IfClient {
			return ErrReplaced(p.IfClient, name.Service, name.ID)
		}
	}
	return nil
}

// ErrReplaced returns the error for a client whose instance has passed to another.
func ErrReplaced(client, service, id string) error {
	return errs.New(errs.Conflict,
		"client: another process has registered instance %q of service %q after %q; unless it is the successor, give each its own instance ID",
		id, service, client).
		With(errs.Detail{Field: "client", Value: client, Help: "register again only if this process should own the instance"})
}

// register stores persistent instances. An unchanged instance keeps its revision and emits no event, even if
// it passes to another client.
func register(tx *state.Tx, cmd *command.Command, list []RegisterOne) (result Changed, err error) {
	for i := range list {
		item := &list[i]
		name := Name{item.Area, item.Instance.Service, item.Instance.ID}

		b, existed := tx.Get(Instances, name.instanceKey())
		if existed {
			old, err := record.Decode[Instance](b)
			if err != nil {
				return result, err
			}

			item.Instance.Change = old.Change
			sameClient := old.Client == item.Instance.Client
			old.Client = item.Instance.Client
			if row := record.Encode(&item.Instance); bytes.Equal(row, record.Encode(&old)) {
				if !sameClient {
					tx.Put(Instances, name.instanceKey(), row)
				}
				result.Revisions = append(result.Revisions, old.Revision)
				continue
			}
		}

		name.audit(tx, state.SetAction(existed), "persistent instance")
		item.Instance.Change = changeOf(tx, cmd)
		tx.Put(Instances, name.instanceKey(), record.Encode(&item.Instance))
		tx.Emit(Topic, name.serviceKey(), InstanceEvent{ID: name.ID, Status: "registered", Actor: cmd.Actor})

		result.Count++
		result.Revisions = append(result.Revisions, item.Instance.Revision)
	}
	return result, nil
}

func applyDeregister(tx *state.Tx, cmd *command.Command, p Deregister) ([]byte, error) {
	if p.Client != "" {
		row, _, err := statetable.Read[Instance](tx, Instances, p.instanceKey())
		if err != nil {
			return nil, err
		}
		if row.Client != p.Client {
			return record.Encode(&Changed{}), nil
		}
	}
	return record.Encode(&Changed{Count: deregister(tx, cmd, &p.Name)}), nil
}

// deregister deletes a persistent instance, and returns how many it has deleted.
func deregister(tx *state.Tx, cmd *command.Command, name *Name) uint64 {
	if _, ok := tx.Get(Instances, name.instanceKey()); !ok {
		return 0
	}
	name.audit(tx, state.Deleted, "persistent instance")
	tx.Delete(Instances, name.instanceKey())
	tx.Emit(Topic, name.serviceKey(), InstanceEvent{ID: name.ID, Status: "deregistered", Actor: cmd.Actor})
	return 1
}
