"""Runs an independent verifier once for each byte of a file, with its lowest bit flipped: FILE PROGRAM ARGUMENT...

Prints a line for each byte: the exit status, or "raised", and how many lines the program printed. The program is not
changed. For speed it runs within this process, and openssl is asked the same question only once.
"""
import contextlib, io, os, subprocess, sys, tempfile

file, *sys.argv = sys.argv[1:]
program = compile(open(sys.argv[0], encoding="utf-8").read(), sys.argv[0], "exec")
answers, run = {}, subprocess.run


def run_once(command, cwd, **options):
    files = sorted((entry.name, open(entry.path, "rb").read()) for entry in os.scandir(cwd))
    question = (*command, *files)
    if question not in answers:
        answers[question] = run(command, cwd=cwd, **options)
    return answers[question]


def verdict():
    printed, status = io.StringIO(), 0
    try:
        with contextlib.redirect_stdout(printed):
            exec(program, {})
    except SystemExit as end:
        status = 1 if isinstance(end.code, str) else end.code or 0
    except Exception:
        status = "raised"
    return status, len(printed.getvalue().splitlines())


subprocess.run = run_once
if os.access("/dev/shm", os.W_OK):  # The programs make a folder for each signature.
    tempfile.tempdir = "/dev/shm"
with open(file, "r+b", buffering=0) as changed:
    for at, byte in enumerate(changed.read()):
        os.pwrite(changed.fileno(), bytes([byte ^ 1]), at)
        print(*verdict())
        os.pwrite(changed.fileno(), bytes([byte]), at)
