import { execFile } from 'node:child_process'
import { promisify } from 'node:util'

const run = promisify(execFile)
let made = 0

/** Creates network namespaces and deletes them on disposal. Needs root, `ip` and `nft`. */
export class Namespaces implements AsyncDisposable {
  readonly #prefix = `px${process.pid.toString(36)}${(made++).toString(36)}`
  readonly #places: (string | number)[] = []

  /** Whether this process may create namespaces. */
  static async allowed(): Promise<boolean> {
    await using spaces = new Namespaces()
    // Await here, because the namespaces are deleted when this function returns.
    return await spaces.add('try').then(
      () => true,
      () => false
    )
  }

  /** The name to pass to `ip netns exec`. */
  nameOf(place: string | number): string {
    return `${this.#prefix}-${place}`
  }

  async add(place: string | number): Promise<void> {
    this.#places.push(place)
    await run('ip', ['netns', 'add', this.nameOf(place)])
    await this.ip(place, 'link set lo up')
  }

  /** Creates a namespace that acts as a switch. */
  async addSwitch(place: string): Promise<void> {
    await this.add(place)
    await this.ip(place, 'link add bridge type bridge')
    await this.ip(place, 'link set bridge up')
  }

  /** Connects a namespace to a switch through the interface `name` at `address` (`'10.0.0.1/24'`). */
  async plug(place: string | number, name: string, address: string, into: string): Promise<void> {
    const port = `${this.#places.indexOf(place)}-${name}`
    await this.ip(into, `link add ${port} type veth peer name ${name} netns ${this.nameOf(place)}`)
    await this.ip(into, `link set ${port} master bridge up`)
    await this.ip(place, `addr add ${address} dev ${name}`)
    await this.ip(place, `link set ${name} up`)
  }

  async ip(place: string | number, command: string): Promise<void> {
    await run('ip', ['-n', this.nameOf(place), ...command.split(' ')])
  }

  async nft(place: string | number, commands: string): Promise<void> {
    await this.exec(place, 'nft', commands)
  }

  async exec(place: string | number, ...command: string[]): Promise<void> {
    await run('ip', ['netns', 'exec', this.nameOf(place), ...command])
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.allSettled(this.#places.splice(0).map((place) => run('ip', ['netns', 'del', this.nameOf(place)])))
  }
}
