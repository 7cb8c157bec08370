package amqptable

import (
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/state"
)

func declareSpaceUse(reg *state.Registry) {
	reg.Essential(KindAddConsumer, KindRemoveConsumers, KindCloseClient, KindDeliver)
	reg.Essential(KindDeleteExchange, KindDeleteQueueIf, KindDeleteVirtualHost, KindDeletePolicy)
	reg.Essential(KindSetPolicy, KindApplyPolicies, KindConfigureQueue) // they change the limits of existing queues
	state.EssentialIf(reg, KindChangeBinding, func(_ *state.View, p *ChangeBinding) bool { return p.Remove })
	state.EssentialIf(reg, KindSetVirtualHost, func(v *state.View, p *SetVirtualHost) bool { // a limit stops the host that fills the disk
		_, exists := topology.Read(v).GetVirtualHost(p.Name)
		return exists
	})

	state.ClassifyDecoded(reg, KindDeclareQueue, func(v *state.View, p *DeclareQueue) state.SpaceUse {
		return queuetable.DeclarationSpaceUse(v, p.Name)
	})
	state.ClassifyDecoded(reg, KindImportMessages, func(v *state.View, p *ImportMessages) state.SpaceUse {
		return queuetable.QueueSpaceUse(v, p.Queue)
	})
	state.ClassifyDecoded(reg, KindImportDefinitions, func(_ *state.View, p *ImportDefinitions) state.SpaceUse {
		switch {
		case p.Remove:
			return state.SpaceUse{Class: state.ClassEssential}
		case len(p.Queues) > 0:
			return state.SpaceUse{Class: state.ClassMessages, Refusal: "queues cannot be imported"}
		}
		return state.SpaceUse{Class: state.ClassOrdinary}
	})
}
