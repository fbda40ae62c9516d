"""Leader tasks that act by themselves, such as the scheduler of jobs."""
