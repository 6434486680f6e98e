/** Test doubles and handlers as programs write them, which must compile. This code is never run. */

import { z } from 'zod'
import {
  type AgentClient,
  type ChildOptions,
  type Context,
  type ContractHandlers,
  defineAgent,
  type JobClient,
  type Message,
  type OperationHandler,
  type Payload,
  type Receipt,
  type StepContext
} from '../../src/index.ts'

declare const ctx: Context
declare const message: Message<string>
declare const receipt: Receipt
declare const calls: unknown[]
declare const results: Record<string, Payload>
/** Like `vi.fn<T>()` and `jest.fn<T>()`. */
declare function mock<T extends (...args: never[]) => unknown>(
  implementation?: (...args: Parameters<T>) => ReturnType<T>
): (...args: Parameters<T>) => ReturnType<T>

export const stepContext: StepContext = { signal: ctx.signal, idempotencyKey: 'key' }

export const inferred: Partial<Context> = {
  nak: () => {},
  postpone: (ms) => calls.push(ms.toFixed()),
  term(reason) {
    calls.push(reason?.length)
  },
  progress: (value) => calls.push(value),
  step: async (_, fn): Promise<Payload> => fn(stepContext),
  child: async (name, agent, data, options) => results[agent] ?? [name, agent.length, data, options?.type?.length]
}

export const annotated: Partial<Context> = {
  nak: (_delay?: number): void => {},
  postpone: (_ms: number): void => {},
  term: (_reason?: string): void => {},
  step: async <T>(_name: string, fn: (context: StepContext) => T): Promise<Awaited<T>> => await fn(stepContext),
  child: async <T>(_name: string, agent: string, _data: unknown, _options?: ChildOptions): Promise<T> => results[agent]
}

export const mocked: Partial<Context> = {
  nak: mock<Context['nak']>(() => {}),
  postpone: mock<Context['postpone']>((ms) => void calls.push(ms.toFixed())),
  term: mock<Context['term']>(),
  child: (...call: Parameters<Context['child']>) => results[call[1]]
}

export class Recorder implements Pick<Context, 'nak' | 'postpone' | 'term' | 'child'> {
  nak(): void {}
  postpone(ms: number): void {
    ctx.postpone(ms)
  }
  term(reason?: string): void {
    ctx.term(reason)
  }
  child<T>(name: string, agent: string, data: unknown, options?: ChildOptions): Promise<T> {
    return ctx.child<T>(name, agent, data, options)
  }
}

export const forwarding: Partial<Context> = {
  postpone: (ms) => ctx.postpone(ms),
  step: (name, fn): Payload => ctx.step(name, fn),
  child: (name, agent, data, options) => ctx.child(name, agent, data, options)
}

export async function earlyReturns(): Promise<void> {
  const later = async () => ctx.postpone(1)
  later satisfies () => Promise<void>
  await ctx.step('a', ({ idempotencyKey }: StepContext) => idempotencyKey)
  if (calls.length > 0) return ctx.term()
  ctx.nak()
  ctx[calls.length > 1 ? 'nak' : 'postpone'](1)
  calls.push('This line is reachable.')
}

const greeter = defineAgent({ name: 'greeter', requests: { greet: { input: z.string(), output: z.string() } } })

export const client: AgentClient<typeof greeter> & JobClient<typeof greeter> = {
  greet: Object.assign(async () => 'hello', { submit: async () => receipt, result: async () => 'hello' })
}

export function callsAHandler({ handle: { greet } }: ContractHandlers<typeof greeter>): unknown {
  return typeof greet === 'function' && greet(message, ctx)
}

export function genericHandler<Operation>(
  inner: OperationHandler<Operation, string>
): OperationHandler<Operation, string> {
  return (message, ctx: Context) => (typeof inner === 'function' ? inner(message, ctx) : 'nothing')
}
