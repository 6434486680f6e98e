from phoenix_mesh import Job, Mesh

job: Job
mesh: Mesh
