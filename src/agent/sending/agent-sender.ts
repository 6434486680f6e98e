import { isDate } from 'node:util/types'
import { invalidOption } from '../../base/core/option-errors.ts'
import { aborted, withDeadline } from '../../base/deadline.ts'
import type { Schedule } from '../../delivery/sender/scheduled/scheduled-send.ts'
import { checkMessage, checkSendOptions, isDuration } from '../../messaging/options/options.ts'
import { unsupportedForJobs } from '../../messaging/options/replicated-options.ts'
import type { Template, Templates } from '../../messaging/options/templates.ts'
import type { Receipt, SendOptions, Target } from '../../messaging/types.ts'
import type { AgentNode } from '../agent-port.ts'
import { awaitedTogether } from '../cycles/send-tracker.ts'
import { fanOut } from './fan-out.ts'
import { orderedOverrides, overridesOf } from './overrides.ts'

/** Implements `agent.send()`: resolves the options and picks the send path, for one instance or all. */
export class AgentSender {
  readonly #node: AgentNode
  readonly #templates: Templates

  constructor(node: AgentNode, templates: Templates) {
    this.#node = node
    this.#templates = templates
  }

  /** The CloudEvents source of the agent's messages. */
  get source(): string {
    return this.#templates.source
  }

  /** `sequence` is the total-order number of a `to: 'all'` send. */
  one(target: Target, data: unknown, options: SendOptions, sequence?: number): Promise<Receipt> {
    checkSendOptions(options)
    const template = this.#templates.for(target, options)
    const overrides =
      template.group === undefined
        ? overridesOf(this.#node.clock, template, options)
        : orderedOverrides(this.#node.clock, template, options, sequence)
    if (options.signal?.aborted) throw aborted(options.signal)
    if (isScheduled(options)) {
      // The call resolves long before the delivery, so the message is durable by default wherever it can be.
      const isStored = options.durable === undefined && template.delivery !== 'at-most-once' && this.#node.hasDisk()
      const scheduled = isStored ? this.#templates.for(target, { ...options, durable: true }) : template
      return this.#node.schedule(scheduled, data, overrides, scheduleOf(options, this.#node.clock.now()))
    }
    return template.delivery === 'at-most-once'
      ? this.#node.post(template, data, overrides)
      : this.#node.sendReliably(template, data, overrides)
  }

  all(target: Target, data: unknown, options: SendOptions): Promise<Receipt[]> {
    if (options.durable === 'replicated') throw unsupportedForJobs('to', 'A job runs on one worker.')
    // The recipients of a scheduled message are chosen when it is due, so there is only one receipt.
    if (isScheduled(options)) return this.one(target, data, options).then((receipt) => [receipt])
    const { to: _, ...rest } = options
    checkMessage(options)
    const template = this.#templates.for(target, rest)
    const { resolver } = this.#node
    const send = (member: Target, kept: unknown, number: number | undefined): Promise<Receipt> =>
      this.one(member, kept, rest, number)
    if (template.group === undefined) return awaitedTogether(() => fanOut(resolver, template, data, options, send))
    return fanOut(resolver, template, data, options, send, () => this.#sequenceForAll(template, options))
  }

  /** Obtains one sequence number for all copies. */
  #sequenceForAll(template: Template, options: SendOptions): Promise<number> {
    const { id, key = '', timeout = Number.POSITIVE_INFINITY, signal } = options
    const sequence = this.#node.nextSequence(template, id, key, Math.min(timeout, template.timeout))
    return withDeadline(sequence, this.#node.clock, { signal })
  }
}

function isScheduled({ delay, at }: SendOptions): boolean {
  return delay !== undefined || at !== undefined
}

/** Validates `delay` and `at`, of which at least one is given. Throws `ERR_CONFIG` naming the option. */
function scheduleOf({ delay, at, to }: SendOptions, now: number): Schedule {
  const toAll = to === 'all'
  if (at === undefined) {
    if (!isDuration(delay)) throw invalidOption('delay', 'a number of milliseconds from 0 to 2 ** 40 (34 years)')
    return { delay, toAll }
  }
  if (delay !== undefined) throw invalidOption('at', 'omitted when delay is given')
  if (!isDate(at) || !isDuration(Math.max(0, at.getTime() - now)))
    throw invalidOption('at', 'a valid Date at most 34 years ahead')
  return { at: at.getTime(), toAll }
}
