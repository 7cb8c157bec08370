package accesstable

import "nekoq/services/access/policy"

// MQTTCandidates tells which subscribers need a permission check for one message. When each device of a fleet
// subscribes to dev/+/cfg and may read only its own part, all match a message, and checking them all would take far
// longer than delivering it.
//
// It looks the topic up once for each role, in the digest that the directory keeps until a role changes. So it has
// nothing of its own that could outlast a grant or a revocation. It is not safe for concurrent use.
type MQTTCandidates struct {
	directory    *Directory
	topic, owner string
	byRole       map[string]policy.MQTTGrants
}

// CandidatesFor returns the candidates for an MQTT topic. owner is NekoQ's topic that has its messages, or "".
func (d *Directory) CandidatesFor(topic, owner string) *MQTTCandidates {
	return &MQTTCandidates{directory: d, topic: topic, owner: owner, byRole: map[string]policy.MQTTGrants{}}
}

// Include returns false only for an existing user who may not read the message with that client ID, whatever the
// token and the address. True allows nothing: the caller must still check the permission.
func (c *MQTTCandidates) Include(user, clientID string) bool {
	account, exists := c.directory.users.Get(user)
	if !exists {
		return true
	}

	for _, role := range c.directory.roles.general(account.allRoles) { // the others apply only to AMQP
		if c.grantsOf(role).Include(c.topic, user, clientID) {
			return true
		}
	}
	return false
}

// A fleet may have a role for each device. Remembering the grants of all those would take longer than finding them.
const (
	maxSmallRoles  = 32
	smallRoleBytes = 1 << 10
)

func (c *MQTTCandidates) grantsOf(role string) policy.MQTTGrants {
	if grants, isKnown := c.byRole[role]; isKnown {
		return grants
	}

	digest := c.directory.roles.digest(role)
	grants := digest.GrantsFor(c.topic, c.owner)
	if len(c.byRole) < maxSmallRoles || digest.Bytes > smallRoleBytes {
		c.byRole[role] = grants
	}
	return grants
}
