# A team's root module. Each service waits until the one before it is steady.

terraform {
  required_providers {
    aws = { source = "hashicorp/aws" }
  }
}

provider "aws" {
  max_retries = 1
}

variable "network" {}
variable "services" {}
variable "registries" {}
variable "image" {}
variable "percentages" {}
variable "more_groups" { default = [] }
variable "step" { default = "true" }

resource "aws_ecs_cluster" "main" {
  name = "main"
}

resource "aws_ecs_task_definition" "node" {
  for_each = var.services

  family                   = each.key
  network_mode             = "awsvpc"
  requires_compatibilities = ["FARGATE"]
  cpu                      = 1024
  memory                   = 2048
  execution_role_arn       = var.network.execution_role
  container_definitions    = jsonencode([merge(each.value.container, { image = var.image })])
}

# The instances of one resource cannot depend on each other, so there is no for_each.

resource "aws_ecs_service" "zk_1" {
  name                               = "zk-1"
  cluster                            = aws_ecs_cluster.main.id
  task_definition                    = aws_ecs_task_definition.node["zk-1"].arn
  desired_count                      = 1
  launch_type                        = "FARGATE"
  deployment_minimum_healthy_percent = var.percentages[0]
  deployment_maximum_percent         = var.percentages[1]
  wait_for_steady_state              = true

  network_configuration {
    subnets         = var.services["zk-1"].subnets
    security_groups = concat([var.network.security_group], var.more_groups)
  }

  service_registries {
    registry_arn = var.registries["zk-1"]
  }
}

resource "aws_ecs_service" "zk_2" {
  depends_on = [aws_ecs_service.zk_1]

  name                               = "zk-2"
  cluster                            = aws_ecs_cluster.main.id
  task_definition                    = aws_ecs_task_definition.node["zk-2"].arn
  desired_count                      = 1
  launch_type                        = "FARGATE"
  deployment_minimum_healthy_percent = var.percentages[0]
  deployment_maximum_percent         = var.percentages[1]
  wait_for_steady_state              = true

  network_configuration {
    subnets         = var.services["zk-2"].subnets
    security_groups = concat([var.network.security_group], var.more_groups)
  }

  service_registries {
    registry_arn = var.registries["zk-2"]
  }
}

# A step of the team's own, such as a smoke test.
resource "terraform_data" "step" {
  depends_on       = [aws_ecs_service.zk_2]
  triggers_replace = var.image

  provisioner "local-exec" {
    command = var.step
  }
}

resource "aws_ecs_service" "zk_3" {
  depends_on = [aws_ecs_service.zk_2, terraform_data.step]

  name                               = "zk-3"
  cluster                            = aws_ecs_cluster.main.id
  task_definition                    = aws_ecs_task_definition.node["zk-3"].arn
  desired_count                      = 1
  launch_type                        = "FARGATE"
  deployment_minimum_healthy_percent = var.percentages[0]
  deployment_maximum_percent         = var.percentages[1]
  wait_for_steady_state              = true

  network_configuration {
    subnets         = var.services["zk-3"].subnets
    security_groups = concat([var.network.security_group], var.more_groups)
  }

  service_registries {
    registry_arn = var.registries["zk-3"]
  }
}
