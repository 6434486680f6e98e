import type { GroupClient } from '../client/group-client.ts'

/** The part of a group client that total ordering uses. */
export type OrderingClient = Pick<
  GroupClient,
  'propose' | 'follow' | 'read' | 'index' | 'next' | 'seen' | 'isMember' | 'closed'
>

/** The groups that this node has opened. */
export interface OrderingGroups {
  find(name: string): OrderingClient | undefined
  readonly names: Iterable<string>
  /** Calls the listener for each group opened later. */
  onOpened(listener: (name: string) => void): void
}
