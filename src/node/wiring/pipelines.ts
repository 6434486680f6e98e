import type { AgentManager } from '../../agent/host/agent-manager.ts'
import type { Caller } from '../../delivery/requests/caller.ts'
import { tracedRequest } from '../../delivery/requests/traced-request.ts'
import type { DeliveryService } from '../../delivery/sender/delivery-service.ts'
import type { MessageBuilder } from '../../messaging/message-builder.ts'
import type { SentLog } from '../../messaging/sent-log.ts'
import { pipelineCalls } from '../../pipeline/calls.ts'
import { Pipelines } from '../../pipeline/pipelines.ts'
import { tracedItem } from '../../pipeline/traced-item.ts'
import type { Router } from '../../routing/core/router.ts'
import type { ProtectionPolicy } from '../../security/core/policy.ts'
import { protectBy } from '../../security/protection-gate.ts'
import type { NodeContext } from './node-context.ts'

interface Components {
  messageBuilder: MessageBuilder
  router: Router
  agents: AgentManager
  caller: Caller
  delivery: DeliveryService
  policy: ProtectionPolicy
  sent: Pick<SentLog, 'transportTo'>
}

/** Wires pipelines: stages are called as agents, and failed items become dead letters. */
export function createPipelines({ config: { limits }, world, emit }: NodeContext, components: Components): Pipelines {
  const { network, clock, rng, tracer } = world
  const { messageBuilder, router, agents, caller, delivery, policy, sent } = components
  const { lineage } = messageBuilder
  const request: Caller['request'] = (...given) => caller.request(...given)
  const port = pipelineCalls({
    self: network.host.peer,
    lineage,
    limits,
    router,
    agents,
    protect: protectBy(policy),
    caller: { request: tracer ? tracedRequest(request, tracer, sent.transportTo) : request }
  })
  return new Pipelines({
    port,
    clock,
    rng,
    record: tracer && ((owner, pipeline) => tracedItem(owner, pipeline, tracer)),
    events: (event) => {
      emit(event)
      if (event.kind === 'pipeline-dead-letter') void delivery.letters.addItem(event)
    }
  })
}
