/** Adds tracing spans to outgoing requests. */

import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import { isSampled } from '../../../protocols/envelope/message/trace.ts'
import { propertyOf, wasThrown } from '../../../protocols/errors.ts'
import type { Template } from '../../messaging/options/templates.ts'
import { authorOf } from '../../messaging/source.ts'
import type { Operation, Tracer } from '../../telemetry/types.ts'
import { withSpan } from '../../telemetry/with-span.ts'
import { NO_OVERRIDES } from '../sender/sends/send-policy.ts'
import type { CallerComponents, CallOptions, OutgoingRequest } from './outgoing-request.ts'

type TransportTo = (peer: string) => string

type Request<O extends CallOptions, M> = (template: Template, data: unknown, options: O) => Promise<M>

/** Wraps the request function of an agent or pipeline so that sampled calls get a span. */
export function tracedRequest<O extends CallOptions, M extends Pick<WireMessage, 'source'>>(
  request: Request<O, M>,
  tracer: Tracer,
  transportTo: TransportTo,
  start: Tracer['start'] = (operation, parent) => tracer.start(operation, parent)
): Request<O, M> {
  // A separate function, because its closures would make every unsampled call allocate a context.
  const recorded: Request<O, M> = (template, data, options) =>
    withSpan(
      start(asking(template, 'request'), options.overrides?.parent),
      (trace) =>
        request(template, data, { ...options, overrides: { ...NO_OVERRIDES, ...options.overrides, parent: trace } }),
      ({ source }) => {
        const { peer } = authorOf(source)
        return { 'phoenix.peer': peer, 'phoenix.transport': transportTo(peer) }
      }
    )
  return (template, data, options) =>
    tracer.samples(options.overrides?.parent, 'agent', template.name)
      ? recorded(template, data, options)
      : request(template, data, options)
}

/** Records the failure of an unsampled request, unless its caller aborted it or its handler's node has recorded it. */
export function traceFailure(
  tracer: CallerComponents['tracer'],
  { template, options, stream }: OutgoingRequest,
  error: unknown
): void {
  const parent = options.overrides?.parent
  if (options.internal || wasThrown(error) || propertyOf(error, 'code') === 'ERR_ABORTED') return
  if (parent !== undefined && isSampled(parent)) return
  tracer?.failedUnsampled(asking(template, stream ? 'stream' : 'request'), parent, error)
}

export function asking({ name: destination, attributes }: Template, name: string): Operation {
  return { name, type: 'send', destination, attributes: described(attributes) }
}

/** The span attributes shared by all messages of a template. */
export function described({ type, source, routing }: Template['attributes']): Operation['attributes'] {
  return { 'cloudevents.event_type': type, 'cloudevents.event_source': source, 'phoenix.pipeline': routing?.pipeline }
}
