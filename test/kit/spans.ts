import type { ReadableSpan, SpanExporter } from '@opentelemetry/sdk-trace'

/** An in-memory span exporter. */
export class Spans implements SpanExporter {
  readonly all: ReadableSpan[] = []

  export(spans: ReadableSpan[], done: Parameters<SpanExporter['export']>[1]): void {
    this.all.push(...spans)
    done({ code: 0 })
  }

  async shutdown(): Promise<void> {
    throw new Error('whoever made it shuts it down')
  }

  named(name: string): ReadableSpan {
    const [span, ...others] = this.all.filter((span) => span.name === name)
    if (span === undefined || others.length > 0) {
      throw new Error(`${others.length + (span ? 1 : 0)} spans are called ${name}, of ${this.names.join(', ')}`)
    }
    return span
  }

  get names(): string[] {
    return this.all.map(({ name }) => name)
  }

  /** The span names as a tree. */
  tree(): string[] {
    const ids = new Map(this.all.map((span) => [span.spanContext().spanId, span]))
    const path = (span: ReadableSpan): string => {
      const parent = span.parentSpanContext
      if (parent === undefined) return span.name
      const above = ids.get(parent.spanId)
      return `${above === undefined ? '?' : path(above)} > ${span.name}`
    }
    return this.all.map(path).sort()
  }
}
