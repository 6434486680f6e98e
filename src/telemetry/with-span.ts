import type { TraceContext } from '../../protocols/envelope/message/message.ts'
import type { Attributes, Span } from './types.ts'

/** Runs `work` with a span's trace context and ends the span when it settles. `facts` maps the result to attributes. */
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
