import type { generateText, LanguageModelUsage, ModelMessage, streamText } from 'ai'
import type { StepContext, StepOptions } from '../messaging/step.ts'

/** What `durable()` needs of a handler's `ctx`. */
export interface DurableContext {
  readonly signal: AbortSignal
  progress(value: never): void
  step<T>(
    name: string,
    fn: (context: Required<StepContext>) => T,
    options?: Pick<StepOptions, 'uses'>
  ): Promise<unknown>
}

/** Options of `durable()`. */
export interface DurableOptions {
  /**
   * Identifies the calls by this name and their order, so that they keep their answers after any change of their
   * requests. Give each place in the code its own name.
   */
  readonly name?: string | undefined
  /**
   * An estimate for each model call, such as `{ tokens: 4_000 }`. The call waits until the limits have room for it. By
   * default it is estimated from the request.
   */
  readonly uses?: StepOptions['uses'] | ((request: ModelRequest) => StepOptions['uses'])
  /**
   * Converts the usage of a model call into amounts. The default is `{ tokens: usage.totalTokens }`. It also converts
   * estimates, so it must have no side effects.
   */
  readonly used?:
    | ((usage: LanguageModelUsage, request: ModelRequest) => Readonly<Record<string, number | null | undefined>>)
    | undefined
  /**
   * Converts streamed output into a value of progress, or into `undefined` to leave it out. By default the progress is
   * the text, as strings. `false` turns it off.
   */
  readonly progress?: false | ((delta: ModelDelta) => unknown) | undefined
}

/** One call of a model. */
export interface ModelRequest {
  readonly provider: string
  readonly modelId: string
  /** The whole conversation, in the form that the provider gets. */
  readonly prompt: readonly { readonly role: ModelMessage['role']; readonly content: unknown }[]
  readonly maxOutputTokens?: number | undefined
}

/** The next tokens of a streamed answer. */
export interface ModelDelta {
  readonly type: 'text' | 'reasoning'
  readonly text: string
}

/** The AI SDK's functions, with each model call and each tool call as a step. */
export interface Durable {
  readonly generateText: typeof generateText
  /** Unlike the SDK's own, its streams and promises throw every error. */
  readonly streamText: typeof streamText
  /** Returns a durable copy of a `ToolLoopAgent`, which can be defined outside the handler. */
  agent<A extends { version: 'agent-v1'; id: unknown; tools: unknown; generate: unknown; stream: unknown }>(
    agent: A
  ): Pick<A, 'version' | 'id' | 'tools' | 'generate' | 'stream'>
}
