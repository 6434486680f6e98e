/** Derives handler types from a contract. */

import type { Message } from '../../../protocols/envelope/message/message.ts'
import type { AgentContract, DataOf } from '../../contracts/types.ts'
import type { AgentHandlers, Context, WithOptions } from '../types.ts'

/** The handler of one operation, optionally with its options. */
export type OperationHandler<Operation, Result> = WithOptions<
  (message: Message<DataOf<Operation, 'input'>>, ctx: Context) => Result | PromiseLike<Result>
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
    : { receive: { [K in keyof C['messages']]: OperationHandler<C['messages'][K], unknown> } })
