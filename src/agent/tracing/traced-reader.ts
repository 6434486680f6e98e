import type { Message } from '../../../protocols/envelope/message/message.ts'
import type { Span, Tracer } from '../../telemetry/types.ts'
import { attributesOf, isTraced } from '../handlers/recorder.ts'

/** Traces a loop over a subscription. A publication's span lasts until the loop reads the next one or ends. */
export class TracedReader {
  readonly #tracer: Tracer
  #span: Span | undefined

  constructor(tracer: Tracer) {
    this.#tracer = tracer
  }

  started(message: Message): void {
    if (!isTraced(message) || !this.#tracer.samples(message.trace)) return
    const operation = { name: 'process', type: 'process', attributes: attributesOf(message) } as const
    this.#span = this.#tracer.start({ ...operation, destination: message.routing?.topic ?? '' }, message.trace)
  }

  ended(): void {
    this.#span?.end()
    this.#span = undefined
  }
}
