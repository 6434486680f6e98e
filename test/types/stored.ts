/** Type tests of what `ctx.step()` returns. types.spec.ts runs the compiler. */
import { generateText, type LanguageModel, type LanguageModelMiddleware, type ModelMessage } from 'ai'
import type { Context, MeshError, Payload, Stored } from '../../src/index.ts'

declare const ctx: Context
declare const model: LanguageModel
declare function make<T>(): Promise<T>

/** Compiles only if the value has the expected type. */
function is<Expected>(_value: Expected): void {}

type Same<A, B> = [A, B] extends [B, A] ? true : false
type Json = string | number | boolean | null | Json[] | { [key: string]: Json }
type List = [number, List] | null
type Forest = (Order | Forest)[]

interface Order {
  readonly id: string & { brand: 'order' }
  note?: string
  nothing: undefined
  extra: unknown
  payload: Payload
  lines: readonly { price: bigint; at: Date }[]
  pair: [Order, number?]
  parts: Order[]
  byId: ReadonlyMap<string, Order>
  tags: Set<Order>
  others: Record<string, Order>
  bytes: Buffer | ArrayBuffer | Uint8Array | Float32Array
}

interface Notice {
  name: string
  message: string
  to: string
}

declare class Page {
  private cursor: string
  rows: Order[]
  link: URL
  onEnd?: () => void
  get count(): number
  next(): Promise<Page>
}

declare class Rows extends Array<Page> {
  count: number
}

export function plainDataIsUnchanged(): void {
  is<Same<Stored<Order>, Order>>(true)
  is<Same<Stored<Notice>, Notice>>(true)
  is<Same<Stored<Json>, Json>>(true)
  is<Same<Stored<List>, List>>(true)
  is<Same<Stored<Forest>, Forest>>(true)
  is<Same<Stored<void>, void>>(true)
  is<Same<Stored<unknown>, unknown>>(true)
  is<Same<Stored<Buffer>, Buffer>>(true)
  is<0 extends 1 & Stored<Payload> ? true : false>(true)
}

export async function instancesLoseTheirMethods(): Promise<void> {
  const page = await ctx.step('page', ({ signal }) => (signal.aborted ? make<Page>() : make<Page>()))
  is<Same<typeof page, { rows: Order[]; link: string; readonly count: number }>>(true)
  // @ts-expect-error A method is not stored.
  page.next()
  is<string>(await ctx.step('url', () => new URL('https://example.com')))
  is<string | undefined>((await ctx.step('urls', make<Map<number, URL>>)).get(1))
  is<Same<Stored<Rows>, Stored<Page>[]>>(true)
  is<Same<Stored<[URL, 1] | undefined>, [string, 1] | undefined>>(true)
}

export async function errorsBecomePlain(): Promise<void> {
  const error = await ctx.step('error', make<Error & { code: number; status: number }>)
  is<[string, string, number]>([error.name, error.message, error.code])
  // @ts-expect-error Only the standard fields are stored.
  error.status
  is<undefined>((await ctx.step('error', () => new Error())).stack)
  is<boolean>((await ctx.step('error', make<MeshError>)).retryable)
}

export async function theResultOfAModelCallIsUsable(): Promise<void> {
  const result = await ctx.step('ask', ({ signal }) => generateText({ model, prompt: 'Hi', abortSignal: signal }))
  is<string>(result.text)
  is<number | undefined>(result.usage.totalTokens)
  is<string | undefined>(result.steps[0]?.toolCalls[0]?.toolName)
  is<ModelMessage[]>(result.response.messages)
}

export const middleware: LanguageModelMiddleware = {
  wrapGenerate: ({ doGenerate }) => ctx.step('model', () => doGenerate())
}

export function genericWrapper<T>(fn: () => Promise<T>): Promise<T> {
  return ctx.step('x', fn)
}

export async function genericParts<T, U extends { id: string }>(value: T, item: U): Promise<void> {
  is<T>(await ctx.step('x', async () => make<T>()))
  is<T>(await ctx.step<Promise<T>>('x', () => make<T>()))
  is<U>(await ctx.step('x', ({ idempotencyKey }) => ({ ...item, id: idempotencyKey })))
  is<{ value: T; at: Date }>(await ctx.step('x', () => ({ value, at: new Date() })))
  is<T[]>(await ctx.step('x', () => [value]))
  is<U | undefined>(await ctx.step('x', make<U | undefined>))
  is<Map<string, U>>(await ctx.step('x', make<Map<string, U>>))
  is<Record<string, U>>(await ctx.step('x', make<Record<string, U>>))
  is<Partial<U>>(await ctx.step('x', make<Partial<U>>))
}

export async function plainCalls(): Promise<void> {
  is<string>(await ctx.step<string>('x', () => 'text'))
  is<void>(await ctx.step('x', () => {}))
  is<Json>(await ctx.step('x', make<Json>))
  is<Order>(await ctx.step('x', make<Order>))
  is<object>(await ctx.step('x', make<object>))
  is<number>(await ctx.step('x', () => JSON.parse('1')))
  is<never>(await ctx.step('x', () => Promise.reject(new Error())))
  is<'a' | 'b'>(await ctx.step('x', () => 'a'))
  is<{ kind: 'a' }>(await ctx.step('x', () => ({ kind: 'a' })))
  is<{ kind: 'a'; key: string }>(
    await ctx.step('x', async ({ idempotencyKey }) => ({ kind: 'a', key: idempotencyKey }))
  )
  is<[number, string]>(await ctx.step('x', () => [1, 'a']))
  // @ts-expect-error The value is a number.
  is<string>(await ctx.step('x', () => 1))
}

export const aTestDouble: Pick<Context, 'step'> = {
  step: async <T>(_name: string, fn: (context: Payload) => T): Promise<Awaited<T>> => await fn({})
}

export const anUntypedTestDouble: Pick<Context, 'step'> = {
  step: async (name, fn): Promise<Payload> => fn({ signal: ctx.signal, idempotencyKey: name })
}
