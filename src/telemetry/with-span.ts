import type { TraceContext } from '../../protocols/envelope/message.ts'
import type { Attributes, Span } from './types.ts'

/** Does `work`, whose message has the span's trace, and ends the span with it. `facts`: what is worth knowing of how it went. */
export function withSpan<T>(
  span: Span,
  work: (trace: TraceContext) => Promise<T>,
  facts: (result: T) => Attributes
): Promise<T> {
  let result: Promise<T>
  try {
    result = work(span.trace)
  } catch (error) {
    span.end(error)
    throw error
  }
  result.then(
    (value) => {
      span.set(facts(value))
      span.end()
    },
    (error: unknown) => span.end(error)
  )
  return result
}
