/** Estimates and reports what one call of a model uses. */

import type { LanguageModelUsage } from 'ai'
import { MAX_LABEL_CHARS } from '../../protocols/replicated-jobs/constants.ts'
import type { Amounts, Guess } from '../../protocols/replicated-jobs/limits.ts'
import { amountOf } from '../jobs/core/spending/amounts.ts'
import { usedAmounts } from '../messaging/options/terms.ts'
import type { ModelCallFacts, StepContext, StepOptions, UsedAmounts } from '../messaging/step.ts'
import type { Answer, ModelParams } from './sdk-types.ts'
import type { DurableOptions, ModelRequest } from './types.ts'

/** About right for English, and low for code and other languages. */
const BYTES_PER_TOKEN = 4
/** The size of an image or a document says little about its tokens. */
const FILE_TOKENS = 250
/** The length of an answer of which nothing is known. */
const USUAL_OUTPUT_TOKENS = 1_000
/** The members of messages and parts that no model reads or writes. */
const UNCOUNTED: ReadonlySet<string> = new Set(['type', 'id', 'toolCallId', 'providerOptions', 'providerMetadata'])

type Context = Required<StepContext>

/**
 * A call reserves its prompt and its longest answer, so that parallel calls keep a budget. Without the provider's
 * figures it counts the prompt and the output that has arrived, or a usual answer if none has. A generous
 * `maxOutputTokens` therefore cannot use a budget up. The user's `uses` replaces all of this.
 */
export class ModelMeter implements ModelCallFacts {
  readonly provider: string
  readonly #params: ModelParams
  readonly #request: ModelRequest
  readonly #options: DurableOptions
  #uses: { readonly amounts: StepOptions['uses'] } | undefined
  #promptTokens: number | undefined
  #isReported = false

  constructor(params: ModelParams, request: ModelRequest, options: DurableOptions) {
    this.#params = params
    this.#request = request
    this.#options = options
    this.provider = `${request.provider} ${request.modelId}`.slice(0, MAX_LABEL_CHARS).toWellFormed()
  }

  /** The user's estimate. Throws what the user's function throws. */
  get uses(): StepOptions['uses'] {
    const { uses } = this.#options
    return (this.#uses ??= { amounts: typeof uses === 'function' ? uses(this.#request) : uses }).amounts
  }

  guesses(): Guess[] {
    const { maxOutputTokens = USUAL_OUTPUT_TOKENS } = this.#request
    const reserved = this.#estimate(maxOutputTokens)
    const assumed = maxOutputTokens > USUAL_OUTPUT_TOKENS ? this.#estimate(USUAL_OUTPUT_TOKENS) : reserved
    return reserved.map(([resource, amount]) => [resource, amount, Math.min(amount, amountOf(assumed, resource))])
  }

  reportAnswer(context: Context, usage: LanguageModelUsage, output: readonly unknown[]): void {
    if (usage.totalTokens === undefined) this.reportServed(context, output)
    else this.#report(context, this.#convert(usage))
  }

  /** The provider has served the call, but has given no figures. */
  reportServed(context: Context, output?: readonly unknown[]): void {
    if (this.#isReported) return
    const tokens = output ? tokensIn(output) : Math.min(this.#request.maxOutputTokens ?? Infinity, USUAL_OUTPUT_TOKENS)
    this.#report(context, { ...Object.fromEntries(this.#estimate(tokens)), ...this.uses })
  }

  reportNothing(context: Context): void {
    if (this.#isReported) return
    const resources = [...this.#estimate(0).map(([resource]) => resource), ...Object.keys(this.uses ?? {})]
    this.#report(context, Object.fromEntries(resources.map((resource) => [resource, 0])))
  }

  #report(context: Context, amounts: UsedAmounts): void {
    context.used(amounts)
    this.#isReported = true
  }

  #convert(usage: LanguageModelUsage): UsedAmounts {
    const { used } = this.#options
    return used === undefined ? { tokens: usage.totalTokens } : used(usage, this.#request)
  }

  /** Empty if the option `used` fails. It then fails for the real usage too, which reports the error. */
  #estimate(output: number): Amounts {
    const input = (this.#promptTokens ??= Math.max(1, tokensIn([this.#params.prompt, this.#params.tools])))
    const inputTokens = { total: input, noCache: input, cacheRead: 0, cacheWrite: 0 }
    const outputTokens = { total: output, text: output, reasoning: 0 }
    try {
      return usedAmounts(this.#convert(usageOf({ inputTokens, outputTokens })))
    } catch {
      return []
    }
  }
}

function tokensIn(value: unknown): number {
  let bytes = 0
  const open = new Set([value])
  for (const one of open) {
    if (typeof one !== 'object' || one === null || ArrayBuffer.isView(one)) continue
    if ('mediaType' in one) bytes += FILE_TOKENS * BYTES_PER_TOKEN
    else
      for (const key of Object.keys(one)) {
        if (UNCOUNTED.has(key)) continue
        const member = (one as Record<string, unknown>)[key]
        if (typeof member === 'string') bytes += Buffer.byteLength(member)
        else if (typeof member === 'object') open.add(member)
      }
  }
  return Math.ceil(bytes / BYTES_PER_TOKEN)
}

export function usageOf({ inputTokens: input, outputTokens: output, raw }: Answer['usage']): LanguageModelUsage {
  return {
    ...(raw && { raw }),
    inputTokens: input.total,
    inputTokenDetails: {
      noCacheTokens: input.noCache,
      cacheReadTokens: input.cacheRead,
      cacheWriteTokens: input.cacheWrite
    },
    outputTokens: output.total,
    outputTokenDetails: { textTokens: output.text, reasoningTokens: output.reasoning },
    totalTokens: (input.total ?? output.total) === undefined ? undefined : (input.total ?? 0) + (output.total ?? 0)
  }
}
