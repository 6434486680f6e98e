/** Names a call of the SDK after its request, and describes that request for a replay in which it has changed. */

import type { ModelMessage } from 'ai'
import { propertyOf } from '../../protocols/errors.ts'
import type { RequestNote } from '../../protocols/replicated-jobs/messages.ts'
import { hexDigestOf } from '../delivery/sender/ids/digest.ts'
import type { RequestFacts } from '../messaging/step.ts'
import { digest } from './digest.ts'
import type { Settings } from './sdk-types.ts'

/** The settings that tell calls apart. Running jobs find their steps by them, so the list must not change. */
const SETTINGS = [
  ...['instructions', 'system', 'maxOutputTokens', 'temperature', 'topP', 'topK', 'presencePenalty'],
  ...['frequencyPenalty', 'stopSequences', 'seed', 'reasoning', 'toolChoice', 'activeTools', 'providerOptions']
] as (keyof Settings)[]
const QUESTION_CHARS = 20
const MAX_WORDS = 32
/** Each character of a script without spaces counts as a word. */
const WORD = /[\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}\p{sc=Thai}]|[\p{L}\p{N}]+/gu

/** Caches the digests of one run of a handler, because every turn of a chat repeats the earlier messages. */
class History {
  readonly #known = new WeakMap<object, string>()
  /** The latest list of messages, and the digests of its system messages and of its others. */
  #messages: ModelMessage[] = []
  #system = ''
  #others = ''

  /** `system` covers the system messages, and `question` covers the others and an agent's `options`. */
  digestsOf(messages: readonly ModelMessage[], options: unknown): { system: string; question: string } {
    let kept = 0
    while (kept < this.#messages.length && this.#messages[kept] === messages[kept]) kept++
    if (kept < this.#messages.length || kept > messages.length)
      [this.#messages, this.#system, this.#others] = [[], '', '']
    for (const item of messages.slice(this.#messages.length)) {
      const message: ModelMessage = Object(item)
      const text = this.#known.get(message) ?? this.#known.set(message, safeDigest(message)).get(message)!
      this.#messages.push(item)
      if (message.role === 'system') this.#system += text
      else this.#others += text
    }
    return { system: this.#system, question: hexDigestOf(this.#others + safeDigest(options)).slice(0, QUESTION_CHARS) }
  }
}

const histories = new WeakMap<object, History>()

export class CallRequest implements RequestFacts {
  readonly tools: readonly string[]
  readonly #kind: string
  readonly #name: string | undefined
  readonly #settings: string
  readonly #question: string
  readonly #lastQuestion: unknown
  readonly #instructions: unknown
  /** The schema of `output`, which the SDK resolves asynchronously. */
  format: unknown

  /** `given` may be invalid, which the SDK reports. An agent's call has `options`. */
  constructor(run: object, kind: string, name: string | undefined, given: Settings & { options?: unknown }) {
    const history = histories.get(run) ?? histories.set(run, new History()).get(run)!
    const list = given.messages ?? given.prompt
    const messages: readonly ModelMessage[] = Array.isArray(list) ? list : [{ role: 'user', content: list ?? '' }]
    const { system, question } = history.digestsOf(messages, given.options)
    const tools = Object.entries(given.tools ?? {})
    const model = typeof given.model === 'string' ? given.model : [given.model?.provider, given.model?.modelId]
    this.tools = tools.map(([tool]) => tool)
    this.#kind = kind
    this.#name = name
    this.#settings = safeDigest(
      [model, system, tools.map(([tool, definition]) => [tool, definition?.description])],
      SETTINGS.flatMap((key) => (given[key] === undefined ? [] : [key, given[key]]))
    )
    this.#question = question
    this.#lastQuestion = messages.findLast((message) => message?.role === 'user')
    this.#instructions = [given.instructions, given.system, messages[0]?.role === 'system' && messages[0]]
  }

  get stepName(): string {
    return `${this.#kind} ${this.#name === undefined ? '' : `${this.#name} `}${digest(this.#setup, this.#question)}`
  }

  get #setup(): string {
    return this.format === undefined ? this.#settings : safeDigest(this.#settings, this.format)
  }

  describe(): RequestNote {
    const [words, instructions] = [wordsOf(this.#lastQuestion), wordsOf(this.#instructions)]
    const digests = { setup: this.#setup, guidance: safeDigest(this.#instructions), question: this.#question }
    return { kind: this.#kind, name: this.#name, ...digests, words, instructions }
  }
}

/** Takes a text, a message, a part or a list of those. */
function wordsOf(content: unknown): number[] {
  const textOf = (one: unknown): string => {
    if (Array.isArray(one)) return one.map(textOf).join(' ')
    if (typeof one === 'string') return one
    return one ? textOf(propertyOf(one, 'content') ?? propertyOf(one, 'text')) : ''
  }
  const hashes = [...new Set(textOf(content).toLowerCase().match(WORD))].map(hashOf)
  return hashes.sort((a, b) => a - b).slice(0, MAX_WORDS)
}

/** A value with a cycle tells nothing apart. */
function safeDigest(...values: unknown[]): string {
  try {
    return digest(...values)
  } catch {
    return values.length > 1 ? safeDigest(values[0]) : ''
  }
}

/** FNV-1a, folded to 16 bits. */
function hashOf(word: string): number {
  let hash = 0x811c9dc5
  for (let i = 0; i < word.length; i++) hash = Math.imul(hash ^ word.charCodeAt(i), 0x01000193)
  return (hash ^ (hash >>> 16)) & 0xffff
}
