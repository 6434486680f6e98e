import type { Limits } from '../base/limits.ts'
import { tracedRequest } from '../delivery/requests/traced-request.ts'
import type { DeliveryService } from '../delivery/sender/delivery-service.ts'
import type { MessageBuilder } from '../messaging/outgoing/message-builder.ts'
import type { SentLog } from '../messaging/outgoing/sent-log.ts'
import type { ProtectionPolicy } from '../security/core/policy.ts'
import { protectBy } from '../security/protection-gate.ts'
import type { FeatureContext } from '../telemetry/feature-context.ts'
import { type PipelineCallsComponents, pipelineCalls } from './calls.ts'
import { ItemTracer } from './item-tracer.ts'
import { Pipelines } from './pipelines.ts'
import type { PipelineEvent } from './port.ts'

interface Components
  extends FeatureContext<PipelineEvent>,
    Pick<PipelineCallsComponents, 'router' | 'agents' | 'caller' | 'stalls'> {
  messageBuilder: MessageBuilder
  delivery: DeliveryService
  policy: ProtectionPolicy
  sent: Pick<SentLog, 'transportTo'>
}

/** Creates the node's pipelines: stages are called as agents, and failed items become dead letters. */
export function createPipelines({ limits }: { limits: Limits }, components: Components): Pipelines {
  const { host, clock, rng, tracer, emit, messageBuilder, caller, delivery, policy, sent } = components
  const request: typeof caller.request = (...given) => caller.request(...given)
  const items = new ItemTracer(tracer, clock)
  const port = pipelineCalls({
    ...components,
    self: host.peer,
    lineage: messageBuilder.lineage,
    limits,
    protect: protectBy(policy),
    caller: { request: tracedRequest(request, tracer, sent.transportTo, (call, item) => items.startCall(call, item)) }
  })
  return new Pipelines({
    port,
    clock,
    rng,
    record: (owner, pipeline) => items.record(owner, pipeline),
    events: emit,
    letters: delivery.letters
  })
}
