/** How much a subscription may buffer from one publisher. */
export interface FetchCapacity {
  messages: number
  bytes: number
}
