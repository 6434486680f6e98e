/** Compile-time tests of the jobs of a contract. This code is never run. */

import OpenAI from 'openai'
import * as v from 'valibot'
import { z } from 'zod'
import {
  type Agent,
  type Context,
  type ContractHandlers,
  defineAgent,
  type HandlerOptions,
  type JobRecord,
  type JobUpdate,
  type Message,
  type Node,
  type NotifyStatus,
  type OperationContext,
  type Payload,
  type Receiver,
  type RequestHandler,
  type Settled
} from '../../src/index.ts'

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false
declare function exactly<Expected>(): <T>(value: T, ...mismatch: Same<T, Expected> extends true ? [] : [never]) => void
declare const node: Node
declare const caller: Agent
declare const ctx: Context
declare const busy: boolean
declare function model(): Promise<string>
declare function library(ctx: Context): void

const writer = defineAgent({
  name: 'writer',
  requests: {
    write: {
      input: z.string().transform(Number),
      output: z.string(),
      progress: z.object({ words: z.number().default(0) }),
      notifications: {
        approve: z.object({ by: z.string() }),
        link: z.url().transform((url) => new URL(url)),
        stop: z.void()
      }
    },
    plain: {}
  },
  streams: { count: { input: v.number(), output: v.number(), notifications: { more: v.number() } } },
  messages: {
    mail: {
      input: v.object({ to: v.string() }),
      output: v.boolean(),
      progress: v.pipe(v.string(), v.transform(Number)),
      notifications: { bounced: v.object({ code: v.optional(v.number(), 550) }) }
    },
    note: { progress: v.number() }
  }
})
// @ts-expect-error The parts of a stream are its progress.
defineAgent({ name: 'a', streams: { a: { progress: v.number() } } })
// @ts-expect-error A notification needs a validator.
defineAgent({ name: 'a', requests: { a: { notifications: { approve: true } } } })

export async function handlers(): Promise<void> {
  await node.agent(writer, {
    handle: {
      async write({ data }, ctx) {
        library(ctx)
        ctx.progress({ words: data })
        ctx.progress({})
        // @ts-expect-error The field has the wrong type.
        ctx.progress({ words: 'many' })
        exactly<{ by: string }>()((await ctx.waitFor('approve')).data)
        exactly<{ by: string }>()((await ctx.waitFor('approve', { signal: ctx.signal })).data)
        const first = await ctx.race([ctx.waitFor('approve'), ctx.waitFor('link')])
        if (first.name === 'link') exactly<string>()(first.data)
        // A URL is stored as text.
        exactly<string>()((await ctx.waitFor('link')).data)
        const answer = await ctx.waitFor(['approve', 'stop'], { timeout: 1 })
        // @ts-expect-error The wait may time out.
        answer.name
        // @ts-expect-error Only one of the notifications has this field.
        answer?.data.by
        // @ts-expect-error There is no such notification.
        await ctx.waitFor('aprove')
        // @ts-expect-error That is a notification of another operation.
        await ctx.waitFor(['approve', 'bounced'])
        return answer?.name === 'approve' ? answer.data.by : ctx.step('ask', model)
      },
      async plain(_, ctx) {
        ctx.progress(new Date())
        exactly<Date>()((await ctx.waitFor<Date>('anything')).data)
        exactly<'a' | 'b'>()((await ctx.waitFor(['a', 'b'])).name)
      },
      async *count(_, ctx) {
        yield (await ctx.waitFor('more')).data
      }
    },
    receive: {
      mail: [
        async (_, ctx) => {
          ctx.progress('1')
          // @ts-expect-error The handler passes the input type of a transform.
          ctx.progress(1)
          exactly<number>()((await ctx.waitFor('bounced')).data.code)
          return true
        },
        { delivery: 'exactly-once' }
      ],
      note: async (_, ctx) => exactly<Payload>()((await ctx.waitFor('anything')).data)
    }
  })
}

export async function callers(): Promise<void> {
  const { write, plain, count, mail } = caller.client(writer)
  exactly<boolean>()(await mail.result((await mail.submit({ to: 'ada' })).id))

  for await (const update of write.watch('a', { after: 1 })) {
    update satisfies JobUpdate
    if (update.kind === 'progress') exactly<{ words: number }>()(update.progress)
    else exactly<string | undefined>()(update.job.result)
  }
  for await (const update of count.watch('a')) {
    if (update.kind === 'progress') exactly<number>()(update.progress)
    else exactly<Payload>()(update.job.result)
  }
  for await (const update of plain.watch('a')) exactly<JobUpdate>()(update)

  exactly<JobRecord<string, string, { words: number }> | undefined>()(await write.get('a', { data: true }))
  for await (const job of mail.list({ state: 'failed' })) exactly<JobRecord<{ to: string }, boolean, number>>()(job)
  // @ts-expect-error The operation sets the type.
  mail.list({ type: 'write' })

  exactly<NotifyStatus>()(await write.notify('a', 'approve', { by: 'ops' }, { id: 'click' }))
  await write.notify('a', 'stop')
  await mail.notify('a', 'bounced', {})
  await count.notify('a', 'more', 1)
  await plain.notify('a', 'anything')
  // @ts-expect-error The data is required.
  await write.notify('a', 'approve')
  // @ts-expect-error That is the data of another notification.
  await write.notify('a', 'approve', 'https://example.com')
  // @ts-expect-error There is no such notification.
  await write.notify('a', 'aprove', { by: 'ops' })
}

const reader = defineAgent({ name: 'reader', requests: { read: { input: v.string(), output: v.number() } } })

export async function children<Name extends string>(name: Name, untyped: Payload): Promise<void> {
  exactly<string>()(await ctx.child('a', writer, '1', { type: 'write', priority: 'low' }))
  exactly<boolean>()(await ctx.child('a', writer, { to: 'ada' }, { type: 'mail' }))
  exactly<Payload>()(await ctx.child('a', writer, 3, { type: 'count' }))
  exactly<Payload>()(await ctx.child('a', writer, null, { type: 'plain' }))
  exactly<number[]>()(await Promise.all(['a', 'b'].map((url) => ctx.child(url, reader, url))))
  // @ts-expect-error The data has the wrong type.
  await ctx.child('a', writer, 1, { type: 'write' })
  // @ts-expect-error The data has the wrong type.
  await ctx.child('a', reader, 1)
  // @ts-expect-error The result is a number.
  ;(await ctx.child('a', reader, 'url')) satisfies string
  // @ts-expect-error There is no such operation.
  await ctx.child('a', reader, 'url', { type: 'write' })
  // @ts-expect-error The contract has several operations.
  await ctx.child('a', writer, '1')
  // @ts-expect-error A child cannot be sent to one instance.
  await ctx.child('a', { name: 'reader', instance: 'i' }, '1')

  exactly<Payload>()(await ctx.child('a', 'reader', 1, { type: 'read' }))
  exactly<Date>()(await ctx.child<Date>('a', 'reader', 1, { type: 'read' }))
  exactly<Payload>()(await ctx.child('a', name, 1, { type: name }))
  exactly<Payload>()(await ctx.child('a', untyped, untyped, untyped))
  exactly<Payload>()(await ctx.child('a', untyped, 1, { type: 'read' }))
}

const kinds = defineAgent({
  name: 'kinds',
  requests: { ask: { output: z.object({ text: z.string() }) } },
  streams: { tell: { output: v.string() } },
  messages: { mail: { output: v.string(), progress: v.number() } }
})
type Handlers = ContractHandlers<typeof kinds>
declare function ask(handler: Handlers['handle']['ask']): void
declare function tell(handler: Handlers['handle']['tell']): void
declare function mail(handler: Handlers['receive']['mail']): void
declare function parts(): AsyncIterable<string>

export function handlersThatSettle(): void {
  ask((_, ctx) => ctx.postpone(1))
  ask((_, ctx) => (busy ? ctx.nak() : { text: 'a' }))
  ask([async (_, ctx) => (busy ? ctx.term('No.') : { text: await model() }), { concurrency: 2 }])
  mail((_, ctx) => model().catch(() => ctx.postpone(1)))
  mail(async (_, ctx) => {
    try {
      return await model()
    } catch {
      if (busy) return ctx.nak(1)
      return ctx.term()
    }
  })
  mail(async (_, ctx): Promise<string> => (busy ? ctx.postpone(1) : 'a'))
  mail((_, ctx): string => (busy ? ctx.term() : 'a'))
  tell((_, ctx) => (busy ? ctx.postpone(1) : parts()))
  tell(async (_, ctx) => (busy ? ctx.term() : parts()))
  tell(async function* (_, ctx) {
    if (busy) return ctx.postpone(1)
    yield 'a'
    return ctx.term()
  })
  tell(function* (_, ctx) {
    yield 'a'
    return ctx.nak()
  })

  async function declared(_: Message, ctx: Context) {
    if (busy) return ctx.postpone(1)
    return model()
  }
  async function annotated(_: Message, ctx: OperationContext<typeof kinds.messages.mail>): Promise<string | Settled> {
    ctx.progress(1)
    return busy ? ctx.term() : model()
  }
  mail(declared)
  mail(annotated)
  declared satisfies Receiver & RequestHandler
}

export async function handlersWithoutTheirResult(): Promise<void> {
  // @ts-expect-error It returns nothing.
  mail(() => {})
  // @ts-expect-error It returns nothing.
  mail(async (_, ctx) => void ctx.postpone(1))
  // @ts-expect-error One path returns nothing.
  mail(async (_, ctx) => {
    if (busy) return ctx.postpone(1)
    await model()
  })
  // @ts-expect-error The other path returns the wrong type.
  mail(async (_, ctx) => (busy ? ctx.postpone(1) : 1))
  // @ts-expect-error The other path returns the wrong type.
  ask((_, ctx) => (busy ? ctx.term() : { text: 1 }))
  // @ts-expect-error The other path returns no stream.
  tell((_, ctx) => (busy ? ctx.nak() : 'a'))
  // @ts-expect-error The job would succeed without a result.
  mail((_, ctx) => ctx.ack())
  // @ts-expect-error The job would succeed without a result.
  mail(async (_, ctx) => ctx.progress(1))

  const text = await model().catch(() => ctx.postpone(1))
  // @ts-expect-error The handler goes on without a text.
  text.length
}

export async function usage(): Promise<void> {
  await ctx.step('a', ({ used }) => used({ tokens: 1, cached: undefined }), {
    undo: (_, { used }) => used({ calls: 1 })
  })
  // @ts-expect-error An amount is a number.
  await ctx.step('a', ({ used }) => used({ tokens: '1' }))
  // @ts-expect-error Amounts have names.
  await ctx.step('a', ({ used }) => used(1))
}

export async function racesAndSignals(signal: AbortSignal | undefined): Promise<void> {
  exactly<string | number>()(await ctx.race([ctx.step('ask', model), ctx.child<number>('count', 'counter', null)]))
  exactly<string>()(await ctx.race(['a', 'b'].map((name) => ctx.step(name, model))))
  exactly<'a' | 'b'>()((await ctx.race([ctx.waitFor('a'), ctx.waitFor('b')])).name)
  const answer = await ctx.race([ctx.waitFor('a'), ctx.sleep('deadline', 1, { signal })])
  // @ts-expect-error The sleep may win.
  answer.name
  // @ts-expect-error The contenders are one array.
  await ctx.race(ctx.waitFor('a'), ctx.waitFor('b'))

  // A signal rejects the wait, so only a timeout can leave it without a notification.
  exactly<'a'>()((await ctx.waitFor('a', { signal })).name)
  const timed = await ctx.waitFor('a', { signal, timeout: 1 })
  // @ts-expect-error The wait may time out.
  timed.name
  // @ts-expect-error A controller is no signal.
  await ctx.waitFor('a', { signal: new AbortController() })
  // @ts-expect-error A sleep has no timeout.
  await ctx.sleep('nap', 1, { timeout: 1 })
}

abstract class AbstractError extends Error {}

export const errorClasses: HandlerOptions[] = [
  { errors: [OpenAI.RateLimitError, OpenAI.APIError, AbstractError, TypeError] },
  // @ts-expect-error A name is no class.
  { errors: ['RateLimitError'] },
  // @ts-expect-error An instance is no class.
  { errors: [new Error()] },
  { errors: [class Refusal {}] }
]
