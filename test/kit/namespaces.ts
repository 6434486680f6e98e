import { execFile, spawn, spawnSync } from 'node:child_process'
import { connect } from 'node:net'
import { constants, setPriority } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { temporaryFolder } from './folder.ts'
import { until } from './until.ts'

const run = promisify(execFile)
let made = 0

/** A namespace outlives its creator, so an early exit must delete those that are left. */
const existing = new Set<string>()
process.once('exit', () => {
  for (const name of existing) spawnSync('ip', ['netns', 'del', name])
})

/** Creates network namespaces and deletes them on disposal. Needs root, `ip` and `nft`. */
export class Namespaces implements AsyncDisposable {
  readonly #prefix = `px${process.pid.toString(36)}${(made++).toString(36)}`
  readonly #places: (string | number)[] = []
  readonly #helpers = new AsyncDisposableStack()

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
    existing.add(this.nameOf(place))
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
    const port = this.#portOf(place, name)
    await this.ip(into, `link add ${port} type veth peer name ${name} netns ${this.nameOf(place)}`)
    await this.ip(into, `link set ${port} master bridge up`)
    await this.ip(place, `addr add ${address} dev ${name}`)
    await this.ip(place, `link set ${name} up`)
  }

  /**
   * Delays both directions of a plugged interface by `ms`, and returns the path of the filter's management socket. Needs
   * `vde_switch` and `wirefilter`, which work without `netem` in the kernel and add about 0.1 ms.
   */
  async delay(place: string | number, name: string, into: string, ms: number): Promise<string> {
    const port = this.#portOf(place, name)
    const [bridge, near, far] = [`${port}-br`, `${port}-near`, `${port}-far`]
    await this.ip(into, `link add ${bridge} up type bridge`)
    await this.ip(into, `link set ${port} master ${bridge}`)
    // The default queues would drop packets whenever one of the two processes waits for a core.
    await this.sysctl(into, 'net.unix.max_dgram_qlen', 10_000)
    for (const [tap, master] of [
      [near, bridge],
      [far, 'bridge']
    ]) {
      await this.ip(into, `tuntap add dev ${tap} mode tap`)
      await this.ip(into, `link set ${tap} master ${master} txqueuelen 10000 up`)
    }
    const { path } = this.#helpers.use(await temporaryFolder())
    const [hub, filter] = [join(path, 'hub'), join(path, 'filter')]
    this.#start(into, 'vde_switch', '--hub', '--tap', near, '--sock', hub)
    await until('the hub', () => answers(join(hub, 'ctl')))
    this.#start(into, 'wirefilter', '-v', `${hub}:tap://${far}`, '-M', filter, '-d', String(ms))
    await until('the filter', () => answers(filter))
    return filter
  }

  /** The bytes that an interface has sent, with their packet headers. */
  async sentBytes(place: string | number, name: string): Promise<number> {
    const { stdout } = await run('ip', ['-n', this.nameOf(place), '-json', '-stats', 'link', 'show', name])
    return JSON.parse(stdout)[0].stats64.tx.bytes
  }

  async sysctl(place: string | number, key: `net.${string}`, value: number): Promise<void> {
    await this.exec(place, 'sh', '-c', `echo ${value} > /proc/sys/${key.replaceAll('.', '/')}`)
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
    await this.#helpers.disposeAsync()
    const names = this.#places.splice(0).map((place) => this.nameOf(place))
    await Promise.allSettled(names.map((name) => run('ip', ['netns', 'del', name])))
    for (const name of names) existing.delete(name)
  }

  #portOf(place: string | number, name: string): string {
    return `${this.#places.indexOf(place)}-${name}`
  }

  /** Standard input stays open, because the VDE programs exit when it closes. */
  #start(place: string, ...command: string[]): void {
    const child = spawn('ip', ['netns', 'exec', this.nameOf(place), ...command], {
      stdio: ['pipe', 'ignore', 'ignore']
    })
    const exited = new Promise((resolve) => child.once('exit', resolve))
    this.#helpers.defer(async () => {
      child.kill('SIGKILL')
      await exited
    })
    try {
      // A link that waits for a core has more delay than was asked for.
      if (child.pid !== undefined) setPriority(child.pid, constants.priority.PRIORITY_HIGH)
    } catch {
      // A container may forbid this. The link still works.
    }
  }
}

function answers(socket: string): Promise<boolean> {
  return new Promise((resolve) => {
    const probe = connect(socket, () => resolve(true))
    probe.on('error', () => resolve(false))
    probe.on('connect', () => probe.destroy())
  })
}
