import type { Message } from '../../protocols/envelope/message.ts'
import type { AgentCallOptions } from '../node/calls/calling.ts'
import type { Schedule } from '../node/delivery/scheduled-send.ts'
import type { SendParticulars } from '../node/delivery/sending.ts'
import type { Evidence, PublishOptions, SubscribeOptions, Subscription } from '../runtime/pubsub/types.ts'
import type { DelegateHolder, DelegateOptions } from './delegate.ts'
import type { Template } from './templates.ts'
import type { MessageOptions, Receipt, WaitOptions } from './types.ts'

/** What an agent asks of its node. */
export interface AgentNode {
  post(template: Template, data: unknown, particulars: SendParticulars | undefined): Promise<Receipt>
  ship(template: Template, data: unknown, particulars: SendParticulars | undefined): Promise<Receipt>
  schedule(
    template: Template,
    data: unknown,
    particulars: SendParticulars | undefined,
    when: Schedule
  ): Promise<Receipt>
  /** Withdraws the unsettled sends with this source and id. Resolves with whether there were any. */
  cancel(source: string, id: string): Promise<boolean>
  /** The number in total order of what goes to all members of a name. */
  place(template: Template, id: string | undefined, key: string, timeout: number): Promise<number>
  /** Those known now; an instance left out is its host's choice. */
  members(name: string): { peer: string; instance: string | undefined }[]
  /** Looks for somebody of that name; rejects with `ERR_NO_RESPONDERS`. */
  resolve(name: string, options: WaitOptions): Promise<void>
  request(template: Template, data: unknown, options: AgentCallOptions): Promise<Message>
  stream(template: Template, data: unknown, options: AgentCallOptions): AsyncIterable<Message>
  /** `parent`: the trace that it goes on with. Default: as `parent()` has it. */
  publish(
    source: string,
    topic: string,
    data: unknown,
    options: PublishOptions & MessageOptions,
    parent?: Message['trace']
  ): Promise<Evidence>
  /** `closed` is called when the subscription was. */
  subscribe(
    source: string,
    pattern: string,
    options: SubscribeOptions,
    closed: (subscription: Subscription) => void
  ): Subscription
  delegate(agent: string, holder: DelegateHolder, options: DelegateOptions): string
  /** The trace that a message goes on with: the one named, else that of the message being handled. Throws `ERR_INVALID_MESSAGE`. */
  parent(named: MessageOptions['trace']): Message['trace']
  wallClock(): number
  readonly requestTimeout: number
  /** Takes the agent that asks off the mesh; resolves when that was told. */
  closeAgent(): Promise<void>
  bounded<T>(promise: Promise<T>, options: WaitOptions): Promise<T>
}
