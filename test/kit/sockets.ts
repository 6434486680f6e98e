import { readdir, readFile, readlink } from 'node:fs/promises'

/** Lists this process's sockets from the kernel's tables, independently of what the node reports. */
export async function socketsOf(protocol: 'tcp' | 'udp'): Promise<Set<string>> {
  const own = await Promise.all(
    (await readdir('/proc/self/fd')).map((fd) => readlink(`/proc/self/fd/${fd}`).catch(() => ''))
  )
  const inodes = new Set(own.flatMap((target) => /^socket:\[(\d+)\]$/.exec(target)?.[1] ?? []))
  const tables = await Promise.all([protocol, `${protocol}6`].map((name) => readFile(`/proc/self/net/${name}`, 'utf8')))
  const rows = tables.flatMap((table) => table.split('\n').slice(1))
  return new Set(rows.map((row) => row.trim().split(/\s+/)[9] ?? '').filter((inode) => inodes.has(inode)))
}
