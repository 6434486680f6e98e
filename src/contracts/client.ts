/** Builds the typed client of a contract. */

import type { Message } from '../../protocols/envelope/message/message.ts'
import type { MessageOptions, SendOptions, WaitOptions } from '../messaging/types.ts'
import { compile } from './define.ts'
import type { AgentContract, ContractClient, JobTracker } from './types.ts'

interface Sender {
  request(target: string, data: unknown, options: MessageOptions): Promise<Message>
  stream(target: string, data: unknown, options: MessageOptions): AsyncIterable<Message>
  send(target: string, data: unknown, options: SendOptions): Promise<unknown>
}

/** Like `jobs.result()`, but rejects with `ERR_NO_JOB` for a job of another type. */
export type JobResult = (agent: string, type: string | undefined, id: string, options?: WaitOptions) => Promise<unknown>

type Method = (data: unknown, options?: MessageOptions) => unknown

const dataOf = (message: Message): unknown => message.data

export function createClient<C extends AgentContract>(
  sender: Sender,
  contract: C,
  jobResult: JobResult,
  trackerOf: (type: string) => JobTracker<unknown>
): ContractClient<C> {
  const { name, operations } = compile(contract).description
  const entries = operations.map(({ type, kind }) => {
    // Reusing one options object lets the sender reuse its message template.
    const defaults = Object.freeze({ type })
    const typed = (options?: MessageOptions): MessageOptions =>
      options === undefined ? defaults : { ...options, type }
    const methods: Record<typeof kind, Method> = {
      request: (data, options) => sender.request(name, data, typed(options)).then(dataOf),
      stream: (data, options) => unwrapped(sender.stream(name, data, typed(options))),
      message: (data, options) => sender.send(name, data, typed(options))
    }
    const submit: Method = (data, options) => sender.send(name, data, { ...options, type, durable: 'replicated' })
    const result = (id: string, options?: WaitOptions): Promise<unknown> => jobResult(name, type, id, options)
    return [type, Object.assign(methods[kind], { submit, result }, trackerOf(type))]
  })
  return Object.fromEntries(entries)
}

/** Not a generator, whose `return()` would wait for a pending `next()` instead of cancelling the call. */
function unwrapped(parts: AsyncIterable<Message>): AsyncIterable<unknown> {
  return {
    [Symbol.asyncIterator]: () => {
      const inner = parts[Symbol.asyncIterator]()
      return {
        next: () => inner.next().then((next) => (next.done ? next : { done: false, value: next.value.data })),
        return: async () => (await inner.return?.()) ?? { done: true, value: undefined }
      }
    }
  }
}
