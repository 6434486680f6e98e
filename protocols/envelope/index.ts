/** Exports of the message envelope. */

export { type CloudEventShape, fromCloudEvent, toCloudEvent } from './cloudevents.ts'
export { decode, encode } from './codec.ts'
export { type DataFormat, decodeData, encodeData, encodeDataInto } from './data.ts'
export { createMessage, DEFAULT_SOURCE, DEFAULT_TYPE, type MessageAttributes } from './message/create.ts'
export { newId } from './message/id.ts'
export type {
  Causality,
  Characteristics,
  Consistency,
  Delivery,
  DeliveryGuarantee,
  ExtensionValue,
  Format,
  Latency,
  Message,
  Ordering,
  Pattern,
  Priority,
  QosRequirements,
  RetryStrategy,
  RoutingMetadata,
  SecurityContext,
  TraceContext
} from './message/message.ts'
export { characteristicsOf, type MessageTypes, messageTypes } from './message/taxonomy.ts'
export {
  continueTrace,
  formatTraceparent,
  parseTraceparent,
  parseTracestate,
  receivedTrace,
  TraceFlag,
  type TraceParent,
  withState
} from './message/trace.ts'
export { validateMessage } from './message/validate.ts'
export { type Comparison, VectorClock, vectorClock } from './message/vector-clock.ts'
