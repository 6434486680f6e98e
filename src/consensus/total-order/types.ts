import type { GroupClient } from '../client/group-client.ts'
import type { Wait } from '../client/types.ts'

/** The part of a group client that total ordering uses. */
export type OrderingClient = Pick<
  GroupClient,
  'propose' | 'follow' | 'read' | 'index' | 'next' | 'seen' | 'isMember' | 'closed'
>

/** The groups that this node has opened. */
export interface OrderingGroups {
  find(name: string): OrderingClient | undefined
  readonly names: Iterable<string>
  /**
   * Calls `call` with the group's client and the rest of the timeout. Calls keep their order while they wait for the
   * control plane. Rejects with `ERR_NO_CONSENSUS` if the group is not open in time.
   */
  withClient<T>(name: string, wait: Wait, call: (client: OrderingClient, wait: Wait) => Promise<T>): Promise<T>
  /** Like `withClient`, and first has the other nodes open a discovered control plane, so that subscribers read it. */
  withReaders<T>(name: string, wait: Wait, call: (client: OrderingClient, wait: Wait) => Promise<T>): Promise<T>
  /** Whether a group may be ordering publications. Most meshes use the control plane only for other work. */
  mayOrder(name: string): boolean
  /** Calls the listener for each group opened later. It may return a promise that resolves once it reads the log. */
  onOpened(listener: (name: string) => unknown): void
}
