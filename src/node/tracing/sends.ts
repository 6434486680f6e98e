import type { AgentNode } from '../../agent/agent-port.ts'
import type { Receipt } from '../../agent/types.ts'
import type { Evidence } from '../../runtime/pubsub/types.ts'
import { observed } from '../../runtime/tracing/observed.ts'
import type { Attributes, Tracer } from '../../runtime/tracing/types.ts'
import { recording } from './recording.ts'
import { asking, described, NOTHING, recordedRequest } from './requests.ts'

type Node = Omit<AgentNode, 'closeAgent'>

/** Wraps an `AgentNode` so that sampled sends, requests, streams and publications get tracing spans. */
export function recordedSends(node: Node, tracer: Tracer, transportTo: (peer: string) => string): Node {
  return {
    ...node,
    post: recordedSend(node.post, tracer),
    ship: recordedSend(node.ship, tracer),
    schedule: (template, data, particulars, when) =>
      recordedSend((...send) => node.schedule(...send, when), tracer)(template, data, particulars),
    request: recordedRequest(node.request, tracer, transportTo),
    stream: (template, data, options) => {
      const parent = options.particulars?.parent
      if (!tracer.samples(parent)) return node.stream(template, data, options)
      const span = tracer.start(asking(template, 'stream'), parent)
      const particulars = { ...NOTHING, ...options.particulars, parent: span.trace }
      return observed(node.stream(template, data, { ...options, particulars }), (error) => span.end(error))
    },
    publish: (source, topic, data, options) => {
      const parent = node.parent(options.trace)
      if (!tracer.samples(parent)) return node.publish(source, topic, data, options, parent)
      const attributes = { 'cloudevents.event_type': options.type, 'cloudevents.event_source': source }
      const operation = { role: 'producer', name: 'publish', type: 'send', destination: topic, attributes } as const
      const publish = (trace: typeof parent) => node.publish(source, topic, data, options, trace)
      return recording(tracer.start(operation, parent), publish, publishedFacts)
    }
  }
}

function recordedSend(send: Node['post'], tracer: Tracer): Node['post'] {
  return (template, data, particulars) => {
    const parent = particulars?.parent
    if (!tracer.samples(parent)) return send(template, data, particulars)
    const { name: destination, attributes } = template
    const span = tracer.start(
      { role: 'producer', name: 'send', type: 'send', destination, attributes: described(attributes) },
      parent
    )
    return recording(
      span,
      (trace) => send(template, data, { ...NO_SEND_OVERRIDES, ...particulars, parent: trace }),
      sentFacts
    )
  }
}

function sentFacts({ id, status, attempts, transport, peer }: Receipt): Attributes {
  return {
    ...{ 'messaging.message.id': id, 'phoenix.status': status, 'phoenix.attempts': attempts },
    ...{ 'phoenix.transport': transport, 'phoenix.peer': peer }
  }
}

function publishedFacts({ id, path, subscribers }: Evidence): Attributes {
  return { 'messaging.message.id': id, 'phoenix.path': path, 'phoenix.subscribers': subscribers }
}

const NO_SEND_OVERRIDES = {
  ...NOTHING,
  ...{ key: undefined, wish: undefined, ttl: undefined, timeout: undefined, signal: undefined }
}
