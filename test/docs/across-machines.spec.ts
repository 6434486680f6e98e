import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { MAIN } from '../cli/phoenix.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { fences, readRepositoryFile } from '../kit/markdown.ts'
import { Namespaces } from '../kit/namespaces.ts'
import { NatNetwork } from '../kit/nat-network.ts'
import { needs } from '../kit/programs.ts'
import { startNginx, startProxy } from '../kit/proxies.ts'
import { Terminal, typed } from '../kit/terminal.ts'

const PLACES = { cloud: 'public-0', proxy: 'public-1', office: 'home-0', laptop: 'home-1', branch: 'home-2' } as const

needs('bash', 'ip', 'nft', 'nginx', 'openssl', 'tinyproxy').describe(
  'the tutorial "Across machines" [slow]',
  function () {
    this.timeout(300_000)
    before(async function () {
      if (!(await Namespaces.allowed())) this.skip()
    })

    for (const nat of ['preserving', 'symmetric'] as const) {
      it(`runs as written behind ${nat} NATs`, async () => {
        await using stack = new AsyncDisposableStack()
        const { path } = stack.use(await temporaryFolder())
        const network = stack.use(await NatNetwork.create(2, [nat, nat, 'symmetric']))
        const namespaceOf = (host) => network.namespace(PLACES[host])
        const [cloud, proxy] = [network.publicAddress(0), network.publicAddress(1)]
        for (const host of Object.keys(PLACES)) {
          // `ip netns exec` uses these files in place of those in /etc. The branch cannot resolve the mesh's name.
          const etc = `/etc/netns/${namespaceOf(host)}`
          stack.defer(() => rm(etc, { recursive: true, force: true }))
          for (const folder of [etc, join(path, host)]) await mkdir(folder, { recursive: true })
          await writeFile(
            `${etc}/hosts`,
            host === 'branch' ? `${proxy} proxy.example.com\n` : `${cloud} mesh.example.com\n`
          )
        }
        const firewall = `table ip f { chain out { type filter hook output priority 0; oifname eth0 ip daddr != ${proxy} drop; }; }`
        await promisify(execFile)('ip', ['netns', 'exec', namespaceOf('branch'), 'nft', firewall])
        const names = 'DNS:mesh.example.com'
        const nginx = stack.use(
          await startNginx({ namespace: namespaceOf('cloud'), port: 443, upstream: '127.0.0.1:4002', names })
        )
        const tunnels = stack.use(
          await startProxy({ namespace: namespaceOf('proxy'), port: 3128, directives: ['ConnectPort 443'] })
        )

        const nodes = {}
        let ticket = ''
        const type = async (host, { command, lines }) => {
          const terminal = stack.use(
            new Terminal(join(path, host), { PATH: process.env.PATH, NODE_EXTRA_CA_CERTS: nginx.caFile })
          )
          const phoenix = `ip netns exec ${namespaceOf(host)} '${process.execPath}' '${MAIN}'`
          const step = { command: command.replace('npx phoenix', phoenix).replace('TICKET', ticket), lines }
          if (command.includes('phoenix start')) {
            nodes[host] = terminal
            terminal.start(step)
            for (const line of [...lines, 'talk to it: …']) await terminal.prints(line)
          } else await terminal.type(step)
          ticket = /^phxticket\S+/m.exec(terminal.screen)?.[0] ?? ticket
        }
        const blocks = fences(readRepositoryFile('docs/across-machines.md')).filter(
          ({ language }) => language === 'console'
        )
        for (const step of blocks.flatMap(({ text }) => text.split(/^(?=\w+\$ )/m))) {
          const [host] = step.split('$')
          await type(host, typed(step.slice(host.length))[0])
        }

        await nodes.laptop.prints('…was removed from the mesh…')
        await type('laptop', { command: '! npx phoenix request greeter --type greet', lines: ['ERR_…'] })
        assert.match(await tunnels.log(), /CONNECT mesh\.example\.com:443/)
        for (const host of ['cloud', 'office', 'branch'])
          assert.doesNotMatch(nodes[host].screen, /^(warning|error)|phxticket/m)
      })
    }
  }
)
