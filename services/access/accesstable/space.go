package accesstable

import "nekoq/services/state"

// declareEssential lets an operator log in on a full disk, and take access away from the user who fills it.
func declareEssential(reg *state.Registry) {
	reg.Essential(KindSessionAdd, KindSessionEnd, KindUserSessionsEnd, KindSigningKeyAdd, KindHashRenew, KindRecover)
	reg.Essential(KindUserDelete, KindUserPassword, KindUserRevoke, KindRoleDelete, KindPermissionRevoke, KindGroupDelete)
	reg.Essential(KindTokenDelete, KindTokenRevoke, KindTokenShorten, KindAccountKeyDelete)

	state.EssentialIf(reg, KindUserSet, func(v *state.View, p *UserSettings) bool {
		_, exists, _ := getUser(v, p.Name)
		return exists
	})
	state.EssentialIf(reg, KindRoleSet, func(v *state.View, p *RoleRules) bool {
		_, exists, _ := getRole(v, p.Name)
		return exists
	})
	state.EssentialIf(reg, KindRabbitChange, func(_ *state.View, p *RabbitChange) bool { return len(p.Users)+len(p.Roles) == 0 })
}
