import type { TraceContext } from '../../../protocols/envelope/message/message.ts'
import { hasCode } from '../../delivery/failures.ts'
import { asking, described, tracedRequest } from '../../delivery/requests/traced-request.ts'
import { NO_OVERRIDES } from '../../delivery/sender/sends/send-policy.ts'
import { StoredReceipt } from '../../messaging/outgoing/receipt.ts'
import { parentOf } from '../../messaging/trace-context.ts'
import type { PublishResult, Receipt } from '../../messaging/types.ts'
import { observeIterable } from '../../telemetry/observe-iterable.ts'
import type { Attributes, SettledJob, Tracer } from '../../telemetry/types.ts'
import { withSpan } from '../../telemetry/with-span.ts'
import type { AgentNode } from '../agent-port.ts'

/**
 * Wraps an `AgentNode` so that sampled sends, requests, streams and publications get tracing spans. The sampled paths
 * are separate functions, because a closure in the wrapper would allocate a context for every message.
 */
export function tracedSends(node: AgentNode, tracer: Tracer, transportTo: (peer: string) => string): AgentNode {
  return {
    ...node,
    // Each path has a function of its own, so that the compiler inlines the call of an unsampled message.
    post: (template, data, overrides) =>
      tracer.samples(overrides?.parent, 'agent', template.name)
        ? recordedSend(tracer, node.post, template, data, overrides)
        : node.post(template, data, overrides),
    sendReliably: (template, data, overrides) =>
      tracer.samples(overrides?.parent, 'agent', template.name)
        ? recordedSend(tracer, node.sendReliably, template, data, overrides)
        : node.sendReliably(template, data, overrides),
    schedule: (template, data, overrides, when) =>
      tracer.samples(overrides?.parent, 'agent', template.name)
        ? recordedSend(tracer, (...send) => node.schedule(...send, when), template, data, overrides)
        : node.schedule(template, data, overrides, when),
    request: tracedRequest(node.request, tracer, transportTo),
    stream: (template, data, options) => {
      const parent = options.overrides?.parent
      if (!tracer.samples(parent, 'agent', template.name)) return node.stream(template, data, options)
      const span = tracer.start(asking(template, 'stream'), parent)
      const overrides = { ...NO_OVERRIDES, ...options.overrides, parent: span.trace }
      return observeIterable(node.stream(template, data, { ...options, overrides }), (error) => span.end(error))
    },
    publish: (source, topic, data, options) => {
      const parent = parentOf(options.trace)
      if (!tracer.samples(parent, 'topic', topic)) return node.publish(source, topic, data, options, parent)
      return recordedPublish(tracer, node, source, topic, data, options, parent)
    }
  }
}

function recordedSend(
  tracer: Tracer,
  send: AgentNode['post'],
  ...[template, data, overrides]: Parameters<AgentNode['post']>
): Promise<Receipt> {
  const { name: destination, attributes } = template
  const facts = { ...described(attributes), 'phoenix.durable': template.replicated ? 'replicated' : undefined }
  const span = tracer.start({ name: 'send', type: 'send', destination, attributes: facts }, overrides?.parent)
  return withSpan(
    span,
    (trace) => send(template, data, { ...NO_OVERRIDES, ...overrides, parent: trace }),
    (receipt) => {
      if (receipt instanceof StoredReceipt) recordOutcome(tracer, receipt, destination, attributes.type, span.trace)
      return sentFacts(receipt)
    }
  )
}

/**
 * Records the outcomes that `AttemptRunner` cannot: those of an item that is cancelled, expires on disk, repeats an
 * earlier send, or is scheduled without being durable.
 */
function recordOutcome(tracer: Tracer, receipt: StoredReceipt, agent: string, type: string, trace: TraceContext): void {
  const { id } = receipt
  const record = (outcome: Partial<SettledJob>): void => {
    if (!tracer.hasSettled(trace)) tracer.settled({ agent, id, type, ...outcome }, trace)
  }
  receipt.outcome.then(
    ({ attempts, status }) => record({ attempts, status: status === 'sent' ? status : undefined }),
    (error: unknown) => {
      if (hasCode(error, 'ERR_ABORTED')) record({ status: 'cancelled' })
      // A stored item resumes at the next start.
      else if (receipt.status !== 'stored' || !hasCode(error, 'ERR_STOPPED')) record({ error })
    }
  )
}

function recordedPublish(
  tracer: Tracer,
  node: AgentNode,
  ...[source, topic, data, options, parent]: Parameters<AgentNode['publish']>
): Promise<PublishResult> {
  const attributes = {
    'cloudevents.event_type': options.type,
    'cloudevents.event_source': source,
    'phoenix.durable': options.durable === 'replicated' ? options.durable : undefined
  }
  const operation = { name: 'publish', type: 'send', destination: topic, attributes } as const
  const publish = (trace: typeof parent) => node.publish(source, topic, data, options, trace)
  return withSpan(tracer.start(operation, parent), publish, publishedFacts)
}

function sentFacts({ id, status, attempts, transport, peer }: Receipt): Attributes {
  return {
    'messaging.message.id': id,
    'phoenix.status': status,
    'phoenix.attempts': attempts,
    'phoenix.transport': transport,
    'phoenix.peer': peer
  }
}

function publishedFacts({ id, path, subscribers, sequence, duplicate }: PublishResult): Attributes {
  return {
    'messaging.message.id': id,
    'phoenix.path': path,
    'phoenix.subscribers': subscribers,
    'phoenix.sequence': sequence,
    'phoenix.status': duplicate && 'duplicate'
  }
}
