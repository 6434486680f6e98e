/** The callbacks through which causal ordering holds or delivers a received message. */
export interface OrderedMessage {
  /** True for a publication. Subscription readers resume later than handlers start. */
  readonly published: boolean
  /** The number of publications that it stands for. Default 1. */
  readonly length?: number
  /** Delivers the message. `waited` gives the sequence numbers that it waited for by producer, if it was held. */
  deliver(waited: Readonly<Record<string, number>> | undefined): void
  /** Called instead if its successors were already delivered. */
  late(): void
  /** Called when the message is held. `crowded` asks for backpressure on its sender. */
  wait(crowded: boolean): void
}
