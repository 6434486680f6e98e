/** The hosts of the cases on emulated links. `cloud` is public, and the others are behind NAT routers. */

export type HostName = 'cloud' | 'home' | 'office'

/** Monotonic time in ms, comparable across the machine's processes. */
export const machineTime = (): number => Number(process.hrtime.bigint()) / 1e6

/** One host's side of a contender. It ends with its process. */
export interface Endpoint {
  /** Resolves when `cloud` has confirmed the data. */
  upload(data: Uint8Array): Promise<unknown>
  /** Fetches the start of the file of `cloud`, and resolves with the number of bytes that arrived. */
  download(bytes: number): Promise<number>
  ping(to: HostName): Promise<unknown>
  /** An endless stream from `cloud`. Each token is the `machineTime` at which it was produced. */
  tokens?(): AsyncIterable<number>
}

export interface Service {
  readonly file: Uint8Array
  onUpload(bytes: number): void
  tokens(): AsyncIterable<number>
}

export interface Listening {
  /** An opaque address for the other hosts. */
  address: string
  /** The id of a broker's process. */
  broker?: number
}

export interface LinkContender {
  listen(ip: string, service: Service): Promise<Listening & { endpoint?: Endpoint }>
  connect(name: HostName, address: string): Promise<Endpoint>
}
