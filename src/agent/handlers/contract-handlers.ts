/** Derives handler types from a contract. */

import type { Message, Payload } from '../../../protocols/envelope/message/message.ts'
import type { AgentContract, DataOf, InputOf, NotificationName, NotificationsOf } from '../../contracts/types.ts'
import type { JobNotification, WaitForOptions } from '../../messaging/wait-options.ts'
import type { Stored } from '../stored.ts'
import type { AgentHandlers, Context, Settled, WithOptions } from '../types.ts'

/**
 * The context of an operation's handler. It is a `Context` whose `progress()` and `waitFor()` have the types that the
 * operation declares.
 *
 * @example
 * async function write({ data }: Message<string>, ctx: OperationContext<typeof writer.requests.write>) {
 *   return await ctx.step('draft', () => draft(data))
 * }
 */
export interface OperationContext<Operation> extends Omit<Context, 'progress' | 'waitFor'> {
  progress(value: InputOf<Operation, 'progress'>): void
  waitFor<Data = Payload, const Name extends NotificationName<Operation> = NotificationName<Operation>>(
    names: Name | readonly Name[],
    options: { readonly signal: AbortSignal | undefined; readonly timeout?: undefined }
  ): Promise<NotificationOf<NotificationsOf<Operation>, Name, NoInfer<Data>>>
  waitFor<Data = Payload, const Name extends NotificationName<Operation> = NotificationName<Operation>>(
    names: Name | readonly Name[],
    options: WaitForOptions
  ): Promise<NotificationOf<NotificationsOf<Operation>, Name, NoInfer<Data>> | undefined>
  waitFor<Data = Payload, const Name extends NotificationName<Operation> = NotificationName<Operation>>(
    names: Name | readonly Name[]
  ): Promise<NotificationOf<NotificationsOf<Operation>, Name, NoInfer<Data>>>
}

/** A valid notification, whose `name` narrows its `data`. The validator's output is stored like the value of a step. */
export type NotificationOf<Schemas, Name extends string, Untyped> = Name extends unknown
  ? JobNotification<Name, string extends keyof Schemas ? Untyped : Stored<DataOf<Schemas, Name>>>
  : never

/** The handler of one operation, optionally with its options. */
export type OperationHandler<Operation, Result> = WithOptions<
  (
    message: Message<DataOf<Operation, 'input'>>,
    ctx: OperationContext<Operation>
  ) => Result | Settled | PromiseLike<Result | Settled>
>

/** Like `AgentHandlers`, with one typed handler for each operation of the contract. */
export type ContractHandlers<C extends AgentContract> = Omit<AgentHandlers, 'handle' | 'receive'> &
  (keyof C['requests'] | keyof C['streams'] extends never
    ? Pick<AgentHandlers, 'handle'>
    : {
        handle: {
          [K in keyof C['requests']]: OperationHandler<C['requests'][K], DataOf<C['requests'][K], 'output'>>
        } & {
          [K in keyof C['streams']]: OperationHandler<
            C['streams'][K],
            AsyncIterable<DataOf<C['streams'][K], 'output'>> | Generator<DataOf<C['streams'][K], 'output'>>
          >
        }
      }) &
  (keyof C['messages'] extends never
    ? Pick<AgentHandlers, 'receive'>
    : {
        receive: { [K in keyof C['messages']]: OperationHandler<C['messages'][K], DataOf<C['messages'][K], 'output'>> }
      })
