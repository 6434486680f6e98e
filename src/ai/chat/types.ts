import type { UIMessage, UIMessageChunk } from 'ai'
import type { Jobs } from '../../jobs/types.ts'
import type { SendOptions } from '../../messaging/types.ts'

/** The application's database of conversations. */
export interface ChatHistory<Message extends UIMessage = UIMessage> {
  /** Returns the saved messages with their ids, oldest first, or `[]` for a new conversation. */
  load(chatId: string): readonly Message[] | PromiseLike<readonly Message[]>
  /** Replaces all messages of the conversation. A crash may repeat a call. */
  save(chatId: string, messages: Message[]): unknown
}

/** Options of `chatRoute()`. */
export interface ChatRouteOptions<Message extends UIMessage = UIMessage> {
  /** The web server's `node.jobs`. */
  readonly jobs: Pick<Jobs, 'get' | 'list' | 'notify' | 'retry' | 'watch'>
  /** The web server's agent, which submits the turns. */
  readonly from: { send(target: string, data: unknown, options: SendOptions): Promise<unknown> }
  /** The name of the agent whose handler calls `chatTurn()`. */
  readonly to: string
  /** The conversation, and the `key` of its jobs. The route gives access to it, so check the user first. */
  readonly chatId: string
  /** The route only reads it. */
  readonly history: Pick<ChatHistory<Message>, 'load'>
  /** Data from the server for the handler's `turn.context`, such as the user's id. */
  readonly context?: unknown
  /** Options for the job of each turn. */
  readonly job?: Pick<SendOptions, 'type' | 'tenant' | 'budget' | 'ttl' | 'maxRetries' | 'retryDelay' | 'retryFor'>
}

/** The web server's side of one conversation. */
export interface ChatRoute<Message extends UIMessage = UIMessage> {
  /**
   * Answers `useChat`. `POST` submits a turn and streams its answer, `GET` resumes, and `DELETE` stops the unfinished
   * turns. Rejects if the control plane is unavailable.
   */
  respond(request: Request): Promise<Response>
  /**
   * Returns the messages for a page, including those of unfinished turns. Put `after` into the query of the page's
   * `GET`, which then also streams a turn that has ended in the meantime.
   */
  load(): Promise<{ messages: Message[]; after: string }>
}

/** What `chatTurn()` needs of a handler's `ctx`. */
export interface ChatContext {
  progress(value: never): void
  step(name: string, fn: () => unknown): Promise<unknown>
  term(reason: string): unknown
  waitFor(name: 'stop'): Promise<unknown>
}

/** The handler's side of one turn. */
export interface ChatTurn<Message extends UIMessage = UIMessage> {
  readonly chatId: string
  /** The route's option `context`. */
  readonly context: unknown
  /** The saved conversation, up to the user's new message or approvals. */
  readonly messages: Message[]
  /** Aborted when the user stops the turn. Pass it as the model call's `abortSignal`. */
  readonly signal: AbortSignal
  /**
   * Sends the answer to the browsers, saves it in a step, and resolves with the saved message. Call it once. Rejects
   * with the stream's error, so that the job is retried.
   */
  answer(stream: ReadableStream<UIMessageChunk>): Promise<Message>
}
