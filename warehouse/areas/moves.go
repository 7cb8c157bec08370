package areas

import (
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/areas/internal/table"
)

// CheckChangesWith makes c check every change of an area, because it can change what an area inherits.
// It must be called before any listener opens.
func (s *Service) CheckChangesWith(c replica.Checker) { s.checker = c }

// ParentSetBy returns the area that a command creates, moves or deletes, and its parent, which is "" after a
// deletion. ok is false for other commands.
func ParentSetBy(step state.Step) (area, parent string, ok bool) {
	switch step.Kind {
	case table.KindCreate:
		create, err := record.Decode[table.Create](step.Payload)
		return create.Name, create.Parent, err == nil
	case table.KindDelete:
		deletion, err := record.Decode[table.Delete](step.Payload)
		return deletion.Name, "", err == nil
	case table.KindUpdate:
		if update, err := record.Decode[table.Update](step.Payload); err == nil && update.Parent != nil {
			return update.Name, *update.Parent, true
		}
	}
	return "", "", false
}
