import type { Router } from '../../core/routing/router.ts'
import type { ProtectionPolicy } from '../../core/security/policy.ts'
import type { Composer } from '../../runtime/delivery/composer.ts'
import type { Agents } from '../agents/agents.ts'
import type { Caller } from '../calls/caller.ts'
import type { Delivery } from '../delivery/delivery.ts'
import type { SentLog } from '../explain/sent-log.ts'
import { pipelineCalls } from '../pipeline/calls.ts'
import { Pipelines } from '../pipeline/pipelines.ts'
import { protectBy } from '../protection.ts'
import { recordedItem } from '../tracing/items.ts'
import { recordedRequest } from '../tracing/requests.ts'
import type { Ground } from './ground.ts'

interface Parts {
  composer: Composer
  router: Router
  agents: Agents
  caller: Caller
  delivery: Delivery
  policy: ProtectionPolicy
  sent: Pick<SentLog, 'transportTo'>
}

/** Wires pipelines: stages are called as agents, and failed items become dead letters. */
export function createPipelines({ config: { limits }, world, emit }: Ground, parts: Parts): Pipelines {
  const { network, clock, dice, tracer } = world
  const { composer, router, agents, caller, delivery, policy, sent } = parts
  const { lineage } = composer
  const request: Caller['request'] = (...given) => caller.request(...given)
  const port = pipelineCalls({
    ...{ self: network.host.peer, lineage, limits, router, agents, protect: protectBy(policy) },
    caller: { request: tracer ? recordedRequest(request, tracer, sent.transportTo) : request }
  })
  return new Pipelines({
    ...{ port, clock, dice },
    record: tracer && ((owner, pipeline) => recordedItem(owner, pipeline, tracer)),
    events: (event) => {
      emit(event)
      if (event.kind === 'pipeline-dead-letter') void delivery.letters.buryItem(event)
    }
  })
}
