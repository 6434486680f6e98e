import type { AgentNode } from '../../agent/agent-port.ts'
import { asking, described, NOTHING, tracedRequest } from '../../delivery/requests/traced-request.ts'
import type { PublishResult, Receipt } from '../../messaging/types.ts'
import { observeIterable } from '../../telemetry/observe-iterable.ts'
import type { Attributes, Tracer } from '../../telemetry/types.ts'
import { withSpan } from '../../telemetry/with-span.ts'

type Node = Omit<AgentNode, 'closeAgent'>

/** Wraps an `AgentNode` so that sampled sends, requests, streams and publications get tracing spans. */
export function tracedSends(node: Node, tracer: Tracer, transportTo: (peer: string) => string): Node {
  return {
    ...node,
    post: recordedSend(node.post, tracer),
    sendReliably: recordedSend(node.sendReliably, tracer),
    schedule: (template, data, overrides, when) =>
      recordedSend((...send) => node.schedule(...send, when), tracer)(template, data, overrides),
    request: tracedRequest(node.request, tracer, transportTo),
    stream: (template, data, options) => {
      const parent = options.overrides?.parent
      if (!tracer.samples(parent)) return node.stream(template, data, options)
      const span = tracer.start(asking(template, 'stream'), parent)
      const overrides = { ...NOTHING, ...options.overrides, parent: span.trace }
      return observeIterable(node.stream(template, data, { ...options, overrides }), (error) => span.end(error))
    },
    publish: (source, topic, data, options) => {
      const parent = node.parent(options.trace)
      if (!tracer.samples(parent)) return node.publish(source, topic, data, options, parent)
      const attributes = { 'cloudevents.event_type': options.type, 'cloudevents.event_source': source }
      const operation = { role: 'producer', name: 'publish', type: 'send', destination: topic, attributes } as const
      const publish = (trace: typeof parent) => node.publish(source, topic, data, options, trace)
      return withSpan(tracer.start(operation, parent), publish, publishedFacts)
    }
  }
}

function recordedSend(send: Node['post'], tracer: Tracer): Node['post'] {
  return (template, data, overrides) => {
    const parent = overrides?.parent
    if (!tracer.samples(parent)) return send(template, data, overrides)
    const { name: destination, attributes } = template
    const span = tracer.start(
      { role: 'producer', name: 'send', type: 'send', destination, attributes: described(attributes) },
      parent
    )
    return withSpan(
      span,
      (trace) => send(template, data, { ...NO_SEND_OVERRIDES, ...overrides, parent: trace }),
      sentFacts
    )
  }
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

function publishedFacts({ id, path, subscribers }: PublishResult): Attributes {
  return { 'messaging.message.id': id, 'phoenix.path': path, 'phoenix.subscribers': subscribers }
}

const NO_SEND_OVERRIDES = {
  ...NOTHING,
  key: undefined,
  constraints: undefined,
  ttl: undefined,
  timeout: undefined,
  signal: undefined
}
